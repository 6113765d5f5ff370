package cluster

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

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
func quick(c *config.Cluster, _ *config.Node) {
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
	all := p.residentsOf(t, true)
	updates := submitAt(t, all[0])
	for epoch := uint32(2); epoch <= 3; epoch++ {
		p.reconfigure(t, config.Edits{Settings: []string{fmt.Sprint("limits.sessions=", 10000*epoch)}})
	}
	count := updates.end(t)
	for range 3 {
		wantExecuted(t, count, all...)
		for _, r := range all {
			r.complete(t)
		}
		lose(t, all...)
		p.residents(t)
	}
	mustSubmit(t, all[3].Replica, "again", 5)
}

// TestRecordsFromOthers: replicas whose files with the records of earlier epochs are damaged or gone get them from the
// others when they start.
func TestRecordsFromOthers(t *testing.T) { vtime.Test(t, testRecordsFromOthers) }

func testRecordsFromOthers(t *testing.T) {
	often(t)
	p := newPlan(t, 1, 0, quick)
	all := p.residentsOf(t, true)
	updates := submitAt(t, all[0])
	p.reconfigure(t, config.Edits{Settings: []string{"limits.sessions=20000"}})
	count := updates.end(t)
	for i, harm := range []func(tb testing.TB, path string) bool{remove, damage} {
		r := all[i+1]
		closed(t, r)
		files, err := filepath.Glob(filepath.Join(r.dir, checkpoints.Directory, "blocks", "*"))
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
		wantExecuted(t, count, r)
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
	r := p.all[0]
	p.withoutOperators(t)
	r.bare = &bare{}
	r.open(t)
	p.InstallOperator(p.key)
	d := p.draft(t, p.Config, "limits.sessions=20000")
	vote := func(ctx context.Context, c *operator.Conn) (reconfig.Vote, error) { return c.Vote(ctx, d) }
	for range 2 {
		_, err := askReplica(t, p.key, p.Config, 1, vote)
		wantRefusal(t, err, "r1 is connected to") // the only obstacle, before and after a restart
		closed(t, r)
		r.open(t)
	}
}
