package main

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/apptest"
)

// A warning does not fail Check, so the workload includes names that are not UTF-8.
func TestChecker(t *testing.T) {
	apptest.Check(t, newApp, apptest.Options{
		Updates: []string{
			"acquire a 1h", "renew a 1 1h", "release a 1", "acquire b 1ms", "acquire c 20s", "renew c 3 1m",
			"release b 2", "acquire \xff 1h", "acquire a -1s", "",
		},
		Queries: []string{"get a", "get b", "get c"},
		Clients: [][32]byte{{1}}, // with one owner, the renewals and releases succeed
	})
}

// step is an update at a chosen agreed time, with the status and the token of its reply.
type step struct {
	at      time.Duration
	client  byte
	payload string
	status  string
	token   uint64
}

// run applies the steps to a new database, without a cluster.
func run(t *testing.T, steps []step) {
	t.Helper()
	db, err := openStore(filepath.Join(t.TempDir(), "locks.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := db.Clear(); err != nil {
		t.Fatal(err)
	}
	var batch []app.Record
	for i, s := range steps {
		batch = append(batch, app.Record{
			Origin: 1, Client: [32]byte{s.client}, Seq: uint64(i + 1), Time: int64(s.at), Payload: []byte(s.payload),
		})
	}
	results, err := db.Apply(batch, []byte("position"))
	if err != nil {
		t.Fatal(err)
	}
	for i, s := range steps {
		var r reply
		if err := json.Unmarshal(results[i], &r); err != nil || r.Status != s.status || r.Token != s.token {
			t.Errorf("%q at %v: got %s; want %s with token %d", s.payload, s.at, results[i], s.status, s.token)
		}
	}
}

func TestLeaseRules(t *testing.T) {
	const alice, bob = 1, 2
	run(t, []step{
		{0, alice, "acquire a 10ns", "ok", 1},
		{1, alice, "acquire a 1h", "ok", 1}, // repeated: the same lease
		{2, bob, "release a 1", "not-holder", 0},
		{2, bob, "renew a 1 1h", "not-holder", 0},
		{9, alice, "renew a 1 10ns", "ok", 1},
		{9, alice, "renew a 1 1ns", "ok", 1}, // does not shorten the lease
		{18, bob, "acquire a 10ns", "busy", 1},
		{19, bob, "get a", "held", 1}, // a read does not see the time
		{19, alice, "renew a 1 10ns", "not-holder", 0},
		{19, bob, "get a", "free", 0},
		{20, alice, "acquire a 10ns", "ok", 2},
		{21, alice, "release a 1", "not-holder", 0}, // the token of her earlier lease
		{22, alice, "release a 2", "ok", 0},
		{22, bob, "acquire a 10ns", "ok", 3},
	})
}

func TestBadInput(t *testing.T) {
	var steps []step
	for _, payload := range []string{
		"", "get", "get ", "get a b", "steal a", "acquire a", "acquire a 0", "acquire a -1s", "acquire a 61m",
		"acquire a soon", "acquire \xff 1s", "acquire " + strings.Repeat("a", 129) + " 1s", "renew a x 1s",
		"renew a 1 1s more", "release a -1",
	} {
		steps = append(steps, step{0, 1, payload, "invalid", 0})
	}
	run(t, steps)
}

func TestFullTable(t *testing.T) {
	var steps []step
	for i := range uint64(maxLocks) {
		steps = append(steps, step{0, 1, fmt.Sprintf("acquire lock%d 1s", i), "ok", i + 1})
	}
	run(t, append(steps,
		step{0, 1, "acquire more 1s", "full", 0},
		step{0, 1, "renew lock0 1 1s", "ok", 1},
		step{time.Second, 1, "acquire more 1s", "ok", maxLocks + 1},
	))
}
