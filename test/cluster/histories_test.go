package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/sim/vtime"
)

// bare is a ledger without snapshots. It knows the digest of all that it was given.
type bare struct {
	ledger *ledger
	mu     sync.Mutex
	chain  app.Chain
	last   uint64 // ordinal
}

func (b *bare) Deliver(batch []app.Record) [][]byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, r := range batch {
		b.chain.Add(r)
		b.last = r.Ordinal
	}
	return b.ledger.Deliver(batch)
}

// complete checks that an application without snapshots was given every record of the stream once, in order, since it
// started.
func (r *resident) complete(tb testing.TB) {
	tb.Helper()
	if r.bare == nil {
		return
	}
	r.bare.mu.Lock()
	sum, last := r.bare.chain.Sum, r.bare.last
	r.bare.mu.Unlock()
	if want, ok := r.DigestAt(last); !ok || sum != want {
		tb.Errorf("the application of %s was given other records up to ordinal %d than the stream has (%v)", r.name, last, ok)
	}
}

// eachKind runs a test with both kinds of applications.
func eachKind(t *testing.T, test func(t *testing.T, simple bool)) {
	for name, simple := range map[string]bool{"snapshots": false, "all records": true} {
		vtime.Run(t, name, func(t *testing.T) {
			test(t, simple)
		})
	}
}

// quick lets epochs end soon.
func quick(c *config.Cluster, n *config.Node) {
	n.Storage.Mode = config.StorageDurable
	c.Limits.OrdinalWindow, c.Limits.CheckpointOrdinals = 32, 32
}

// TestApplicationWithoutSnapshots: a cluster whose application only has Deliver changes twice, and all replicas are
// killed. Whenever they start again, their applications get every record of all epochs once, in order.
func TestApplicationWithoutSnapshots(t *testing.T) {
	vtime.Test(t, testApplicationWithoutSnapshots)
}

func testApplicationWithoutSnapshots(t *testing.T) {
	often(t)
	p := newPlan(t, 1, 0, quick)
	o := p.newOperators(t)
	all := p.residentsOf(t, true)
	updates, running := submitAt(t, all[0]), p.config(t, 1).Cluster
	for epoch := uint32(2); epoch <= 3; epoch++ {
		edits := config.Edits{Settings: []string{fmt.Sprint("limits.sessions=", 10000*epoch)}}
		running = o.change(t, running, edits)
		reachAll(t, all, epoch)
	}
	count := updates.end(t)
	for range 3 {
		for _, r := range all {
			if got := r.ledger.wait(within(t), count); got != count {
				t.Fatalf("%s has executed %d updates, and %d were submitted", r.name, got, count)
			}
			r.complete(t)
		}
		for _, r := range all {
			if err := r.CloseNow(); err != nil {
				t.Fatal(err)
			}
		}
		for _, r := range all {
			r.open(t)
		}
	}
	mustSubmit(t, all[3].Replica, "again", 5)
}

// TestRecordsFromOthers: replicas whose files with the records of earlier epochs are damaged or gone get them from the
// others when they start.
func TestRecordsFromOthers(t *testing.T) { vtime.Test(t, testRecordsFromOthers) }

func testRecordsFromOthers(t *testing.T) {
	often(t)
	p := newPlan(t, 1, 0, quick)
	o := p.newOperators(t)
	all := p.residentsOf(t, true)
	updates := submitAt(t, all[0])
	o.change(t, p.config(t, 1).Cluster, config.Edits{Settings: []string{"limits.sessions=20000"}})
	reachAll(t, all, 2)
	count := updates.end(t)
	for i, harm := range []func(tb testing.TB, path string) bool{remove, damage} {
		r := all[i+1]
		if err := r.Close(); err != nil {
			t.Fatal(err)
		}
		files, err := filepath.Glob(filepath.Join(r.dir, checkpoints.Directory, "*"))
		if err != nil {
			t.Fatal(err)
		}
		harmed := false
		for _, path := range files {
			harmed = harm(t, path) || harmed
		}
		if !harmed {
			t.Fatalf("%s has no records of earlier epochs in %q", r.name, files)
		}
		r.open(t)
		if got := r.ledger.wait(within(t), count); got != count {
			t.Fatalf("%s has executed %d updates, and %d were submitted; it is %s", r.name, got, count, r.Status().State)
		}
		r.complete(t)
	}
}

func remove(tb testing.TB, path string) bool {
	tb.Helper()
	if err := os.Remove(path); err != nil {
		tb.Fatal(err)
	}
	return true
}

// damage changes the first update of r1 in a file, if it is there.
func damage(tb testing.TB, path string) bool {
	tb.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		tb.Fatal(err)
	}
	other := bytes.Replace(text, []byte("r1-0-0"), []byte("r1-0-?"), 1)
	if err := os.WriteFile(path, other, 0o600); err != nil {
		tb.Fatal(err)
	}
	return !bytes.Equal(text, other)
}

// TestOperatorsInstalledLater: a replica has kept the records that its application needs, although it started
// without operators.
func TestOperatorsInstalledLater(t *testing.T) { vtime.Test(t, testOperatorsInstalledLater) }

func testOperatorsInstalledLater(t *testing.T) {
	skipIfShort(t)
	p := newPlan(t, 1, 0, quick)
	r := p.open(t, 1, &bare{ledger: &ledger{}})
	o, running := p.newOperators(t), p.config(t, 1).Cluster
	next := running
	next.Epoch, next.Limits.Sessions = 2, 20000
	d, err := reconfig.NewDocument(reconfig.Change{
		Cluster: running.ID, Epoch: 2, Before: running.Digest(), Next: next, Until: time.Now().Add(time.Hour),
		Operators: o.who,
	})
	if err != nil {
		t.Fatal(err)
	}
	d.Sign(o.key)
	const want = "r1 is connected to" // the only obstacle, before and after a restart
	for range 2 {
		c, err := operator.Dial(within(t), running.Replicas[0].ClientAddress, running.Replicas[0].PublicKey, o.key)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Vote(within(t), d); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the vote is refused with %v, want %q", err, want)
		}
		if err := errors.Join(c.Close(), r.Close()); err != nil {
			t.Fatal(err)
		}
		if r, err = prime.Open(p.config(t, 1), &bare{ledger: &ledger{}}); err != nil {
			t.Fatal(err)
		}
		defer r.CloseNow()
	}
}
