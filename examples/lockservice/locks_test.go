package main

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/apptest"
)

// A warning does not fail Check, so the workload includes names and notes that are not UTF-8.
func TestChecker(t *testing.T) {
	apptest.Check(t, newApp, apptest.Options{
		Updates: []string{
			"acquire a 1h", "renew a 1 1h", "release a 1", "acquire b 1ms", "acquire c 20s", "renew c 3 1m",
			"release b 2", "acquire \xff 1h", "acquire a -1s", "", "acquire d 1m a <note>\n", "acquire e 1s \xff",
			"get a", "get b", "get c", "get d",
		},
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

// newStore returns a database in its initial state.
func newStore(t *testing.T) store {
	t.Helper()
	db, err := openStore(filepath.Join(t.TempDir(), "locks.db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	if err := db.Clear(); err != nil {
		t.Fatal(err)
	}
	return db
}

// run applies the steps as one batch, without a cluster.
func run(t *testing.T, db store, steps []step) {
	t.Helper()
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
	run(t, newStore(t), []step{
		{0, alice, "acquire a 10ns", "ok", 1},
		{1, alice, "acquire a 1h", "ok", 1}, // repeated: the same lease
		{2, bob, "release a 1", "not-holder", 0},
		{2, bob, "renew a 1 1h", "not-holder", 0},
		{9, alice, "renew a 1 10ns", "ok", 1},
		{9, alice, "renew a 1 1ns", "ok", 1}, // does not shorten the lease
		{18, bob, "acquire a 10ns", "busy", 1},
		{18, bob, "get a", "held", 1},
		{19, bob, "get a", "free", 0}, // without a write since the expiry
		{19, alice, "renew a 1 10ns", "not-holder", 0},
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
		"renew a 1 1s more", "release a -1", "release a 1 more", "acquire a 1s \xff",
		"acquire a 1s " + strings.Repeat("n", maxNote+1), "acquire a 1s " + strings.Repeat(`"`, maxNote/2+1),
	} {
		steps = append(steps, step{0, 1, payload, "invalid", 0})
	}
	run(t, newStore(t), steps)
}

func TestFullTable(t *testing.T) {
	db := newStore(t)
	if err := db.Update(func(tx *bolt.Tx) error { // leave space for two locks
		return tx.Bucket(data).Put([]byte(countersKey), encode(table{Locks: maxLocks - 2}))
	}); err != nil {
		t.Fatal(err)
	}
	run(t, db, []step{
		{0, 1, "acquire a 1h", "ok", 1},
		{0, 1, "acquire b 1s", "ok", 2},
		{0, 1, "acquire c 1h", "full", 0},
		{0, 1, "acquire a 1h", "ok", 1},
		{1, 1, "renew a 1 1h", "ok", 1},
		{time.Second, 1, "acquire c 1h", "ok", 3}, // b has expired
		{time.Second, 1, "acquire d 1h", "full", 0},
		{time.Second, 1, "release a 1", "ok", 0},
		{time.Second, 1, "acquire d 1h", "ok", 4},
	})
}

// dump returns the database's snapshot.
func dump(t *testing.T, db store) string {
	t.Helper()
	s, err := db.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Release()
	var b strings.Builder
	if _, err := s.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestSweepIsBounded(t *testing.T) {
	const n = 3 * maxSweep
	db := newStore(t)
	var steps []step
	for i := range uint64(n) {
		steps = append(steps, step{0, 1, fmt.Sprintf("acquire lock%02d 1s", i), "ok", i + 1})
	}
	run(t, db, steps)
	for i, want := range []int{n - maxSweep, n - 2*maxSweep, 1} {
		run(t, db, []step{
			{time.Second, 2, fmt.Sprintf("acquire lock%02d 1s", n-1), "ok", n + 1}, // at first expired, but stored
			{time.Second, 2, fmt.Sprintf("get lock%02d", n-2), "free", 0},
		})
		state := dump(t, db)
		locks, index := strings.Count(state, "\n"+lockPrefix), strings.Count(state, "\n"+expiryPrefix)
		if locks != want || index != want || !strings.Contains(state, fmt.Sprintf(`"Locks":%d}`, want)) {
			t.Errorf("after write %d: want %d locks, got\n%s", i+1, want, state)
		}
	}
}

func TestRestoreInSeveralTransactions(t *testing.T) {
	from, to := newStore(t), newStore(t)
	steps := []step{
		{0, 1, "acquire " + strings.Repeat("a", 128) + " 1h " + strings.Repeat("n", maxNote), "ok", 1},
		{0, 1, "acquire b 1h two\nlines", "ok", 2},
	}
	for i := range uint64(600) {
		steps = append(steps, step{0, 1, fmt.Sprintf("acquire lock%d 1h", i), "ok", i + 3})
	}
	run(t, from, steps)
	want := dump(t, from)
	if err := to.Restore(strings.NewReader(want)); err != nil || dump(t, to) != want {
		t.Errorf("the restored state differs; error: %v", err)
	}
}
