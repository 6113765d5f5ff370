package reconfig_test

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// brief demands that an error tells fault and remedy, in little space.
func brief(t *testing.T, err error) {
	t.Helper()
	for _, p := range config.Problems(err) {
		if p.What == "" || p.Remedy == "" || len(p.Error()) > 2000 {
			t.Errorf("%+v", p)
		}
	}
	if len(config.Problems(err)) == 0 {
		t.Errorf("no fault is named: %v", err)
	}
}

// FuzzDocument: any bytes give a change or named faults, and what is accepted is written so that it reads back equal.
func FuzzDocument(f *testing.F) {
	c := next(cluster(f, 0, 0))
	f.Add(document(f, c, "alice").Encode())
	base := cluster(f, 0, 0)
	f.Add(rebased(f, changeFile(f, base, nil), rotated(f, base, 1)).Encode())
	c.Absent = []int{1}
	f.Add(bytes.ReplaceAll(document(f, c, "alice", "bob").Encode(), []byte("\n"), []byte("\r\n")))
	f.Add([]byte(`{"version": 1, "change": {"operators": {"quorum": 1, "keys": ["x"]}}, "signatures": [{}], "next": ""}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		if _, err := reconfig.ParseSigned(data, operators(1, "alice")); err != nil {
			brief(t, err)
		}
		d, err := reconfig.ParseDocument(data)
		if err != nil {
			brief(t, err)
			return
		}
		again, err := reconfig.ParseDocument(d.Encode())
		if err != nil || again.Digest() != d.Digest() || !bytes.Equal(again.Encode(), d.Encode()) {
			t.Errorf("%v\n%s", err, d.Encode())
		}
		_ = d.Check(c.Next, c.Operators)
	})
}

// FuzzOperators is FuzzDocument for operators.toml.
func FuzzOperators(f *testing.F) {
	f.Add(operators(2, "alice", "bob").Encode())
	f.Add([]byte("quorum = 1 # of 1\r\nkeys = [“x”]\n[a.b]\nc = 1\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		o, err := reconfig.ParseOperators(data)
		if err != nil {
			brief(t, err)
			return
		}
		if again, err := reconfig.ParseOperators(o.Encode()); err != nil || !reflect.DeepEqual(again, o) {
			t.Errorf("%v\n%s", err, o.Encode())
		}
	})
}

// FuzzDecision: an update is a decision in one form only, and none but the quorum's own decides.
func FuzzDecision(f *testing.F) {
	running := cluster(f, 0, 1)
	d := document(f, next(running))
	decision, err := reconfig.NewDecision(running, d, votes(running, d, 1, 3))
	if err != nil {
		f.Fatal(err)
	}
	ballot, err := reconfig.NewBallot(running)
	if err != nil {
		f.Fatal(err)
	}
	good := decision.Payload()
	f.Add(good)
	f.Add(good[:len(good)-65])
	f.Fuzz(func(t *testing.T, data []byte) {
		if x, ok := reconfig.ParseDecision(data); ok && !bytes.Equal(x.Payload(), data) {
			t.Errorf("%x is written as %x", data, x.Payload())
		}
		if _, ok := ballot.Decides(data, 0); ok != bytes.Equal(data, good) {
			t.Errorf("%x decides: %v", data, ok)
		}
	})
}
