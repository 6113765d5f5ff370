//go:build !race

package sweep

import (
	"encoding/binary"
	"strings"
	"sync"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestSweep runs the first scenarios of `make sweep`.
func TestSweep(t *testing.T) {
	o := Options{Applications: Applications(), Scenarios: 300}
	if testing.Short() {
		o.Scenarios, o.Operation = 6, "reconfigure"
	}
	Run(t, o)
}

// TestCallers checks the outcomes of callers in each variant, without a fault of a disk.
func TestCallers(t *testing.T) {
	o := Options{Applications: Applications(), Scenarios: len(variants), Workers: 1, Operation: "callers",
		Application: "snapshots", Fault: noFault, Scope: scopeOne}
	if testing.Short() {
		o.Variant = variantTLS + "," + variantSecure
	}
	Run(t, o)
}

// TestSurvivorsCrashAfterSeal checks that survivors keep the state that they have offered for a forced reconfiguration.
func TestSurvivorsCrashAfterSeal(t *testing.T) {
	Run(t, Options{Applications: Applications(), Scenarios: 1, Workers: 1, Operation: "force",
		Application: "own-transfer", Fault: power, Scope: scopeOne, Machine: "m1", File: "^epochs/former"})
}

// TestRecoverWithDamagedMarker checks that prime recover accepts the directory.
func TestRecoverWithDamagedMarker(t *testing.T) {
	Run(t, Options{Applications: Applications(), Scenarios: 1, Workers: 1, Operation: "rotate", Fault: damage,
		File: "^started$", Site: "datadir.Open"})
}

// TestDamagedOperators checks that a replica does not wait for a reconfiguration that it cannot verify.
func TestDamagedOperators(t *testing.T) {
	Run(t, Options{Applications: Applications(), Scenarios: 2, Workers: 1, Operation: "missed-epochs", Fault: damage,
		File: "^operators.toml$"})
}

// TestFollowerKeepsDatabaseDuringSlowFetch checks that a follower resumes its database if the cluster makes a newer
// checkpoint while the follower is fetching one that its database already contains.
func TestFollowerKeepsDatabaseDuringSlowFetch(t *testing.T) {
	Run(t, Options{Applications: Applications(), Scenarios: 2, Workers: 1, Operation: "restart", Application: "database",
		Variant: variantSecure, Fault: hang, Machine: followerName, File: `\.part$`})
}

// TestFailuresAreReported checks that the sweep reports each kind of failure, and continues after it.
func TestFailuresAreReported(t *testing.T) {
	cases := []struct {
		name, cause string
		execute     func(*Ledger, app.Record)
	}{
		{"repeats", "executed twice", func(l *Ledger, r app.Record) { l.Execute(r); l.Execute(r) }},
		{"drops", "acknowledged, but not executed", func(*Ledger, app.Record) {}},
		{"forgets", "lost or moved", func(l *Ledger, r app.Record) { l.Clear(); l.Execute(r) }},
		{"panics", "panic: planted", func(*Ledger, app.Record) {
			go func() { panic("planted") }()
			select {}
		}},
		{"deadlocks", "waits for a mutex", func(*Ledger, app.Record) {
			var mu sync.Mutex
			for range 2 {
				mu.Lock()
			}
		}},
	}
	o := Options{Operation: "load", Fault: noFault, Scenarios: len(cases), Workers: 1}
	if !isWorker() { // a worker that fails does not remove its directory
		o.Logs = t.TempDir()
	}
	for _, c := range cases {
		o.Applications = append(o.Applications, Application{Name: c.name, New: func(p *Process) (app.Application, error) {
			return app.Func(func(r app.Record) []byte {
				c.execute(p.Ledger, r)
				return entry{binary.BigEndian.Uint64(r.Payload), r.Ordinal, r.Index}.result()
			}), nil
		}})
	}
	var out strings.Builder
	r := run(t, o, &out)
	if r == nil {
		return
	}
	if len(r.Failures) != len(cases) || r.verdict() == nil || !strings.Contains(out.String(), "SWEEP: start") {
		t.Fatalf("want %d failures with their logs, got:\n%s", len(cases), &out)
	}
	for i, f := range r.Failures {
		if _, err := parseScenario(f.Scenario); err != nil || !strings.Contains(f.Cause, cases[i].cause) {
			t.Errorf("%s failed with %q (%v), want %q", f.Scenario, f.Cause, err, cases[i].cause)
		}
	}
}

func TestConflictingVotes(t *testing.T) {
	s := newSignatures(wire.Limits{})
	for _, c := range []struct {
		epoch    uint32
		proposal byte
		conflict bool
	}{{1, 1, false}, {1, 1, false}, {2, 2, false}, {1, 2, true}} {
		vote := &wire.Commit{Vote: wire.Vote{View: 1, Ordinal: 1, Proposal: wire.Digest{c.proposal}}}
		if err := s.check(wire.NewEnvelope(wire.Header{Sender: 1, Epoch: c.epoch}, vote)); (err != nil) != c.conflict {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
