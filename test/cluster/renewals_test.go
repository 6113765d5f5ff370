package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/byzantine"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sim/attack"
	"github.com/primebft/prime/internal/sim/vtime"
)

// identityOnly leaves in a replica's folder what a copy of its keys has: the disk was lost.
func (r *resident) identityOnly(tb testing.TB) {
	tb.Helper()
	testcluster.EraseState(tb, r.dir)
	if err := os.RemoveAll(filepath.Join(r.dir, reconfig.OperatorsFile)); err != nil {
		tb.Fatal(err)
	}
}

// TestDiskIsLost: a replica whose folder is empty but for its keys comes back by itself, with a new key and
// the others' state, while updates come: with three correct others, and with four and a faulty one that says
// nothing.
//
//make:test-long
//make:test-virtual n=4
func TestDiskIsLost(t *testing.T) {
	skipIfShort(t)
	vtime.Run(t, "n=4", func(t *testing.T) {
		diskIsLost(t, 0, "")
	})
	vtime.Run(t, "n=6", func(t *testing.T) {
		often(t)
		diskIsLost(t, 1, "mute")
	})
}

func diskIsLost(t *testing.T, k int, does string) {
	p := newPlan(t, 1, k, replicasSubmit) // a replica remains the same client with its new key
	if k == 0 {                           // a cluster without operators can do it, too
		p.withoutOperators(t)
	} else {
		p.all[5].wrap = behaves(t, does)
	}
	all := p.residents(t)
	mustSubmit(t, all[1].Replica, "before", 5)
	closed(t, all[1])
	all[1].identityOnly(t)
	updates := submitAt(t, all[0])
	all[1].open(t)
	reachAll(t, all, 2)
	mustSubmit(t, all[1].Replica, "after", 5)
	want := updates.end(t) + 10
	wantExecuted(t, want, all[:len(all)-k]...)
	cfg := p.Load(2)
	self, _ := cfg.Cluster.Replica(2)
	if was, err := config.ReadKey(filepath.Join(all[1].dir, config.KeyFile)); err != nil || cfg.Key.Equal(was) ||
		string(self.Identity) != string(self.Permanent()) || !self.PublicKey.Equal(cfg.Key.Public()) {
		t.Errorf("the replica has not got a new key: %v", err)
	}
}

// TestFormerSelfIsNobody: whoever has all that a replica had before its renewal, but for its permanent key,
// has no say in the cluster any more.
func TestFormerSelfIsNobody(t *testing.T) { vtime.Test(t, testFormerSelfIsNobody) }

func testFormerSelfIsNobody(t *testing.T) {
	often(t)
	p, all := startPlan(t, 1, 0, quick)
	former := &resident{name: "the former r2", dir: filepath.Join(t.TempDir(), "former")}
	renew := func(epoch uint32) {
		closed(t, all[1])
		former.restore(t, all[1].dir)
		if err := prime.Forget(p.Load(2), "a test"); err != nil {
			t.Fatal(err)
		}
		all[1].open(t)
		reachAll(t, all, epoch)
		mustSubmit(t, all[1].Replica, "renewed", 5)
	}
	renew(2)
	renew(3)
	lose(t, all[1]) // whose addresses the former one has
	cfg := former.load(t)
	remove(t, filepath.Join(former.dir, config.KeyFile))
	former.openWith(t, cfg, &ledger{})
	wantEnded(t, former.Replica, prime.ErrRemoved)
	all[1].open(t)
	mustSubmit(t, all[1].Replica, "after", 5)
}

// TestDiskIsLostAgain: the permanent key and the first cluster.toml are enough, however often the replica has
// had another key since. Its former folder, put back, is enough, too.
//
//make:test-long
func TestDiskIsLostAgain(t *testing.T) { vtime.Test(t, testDiskIsLostAgain) }

func testDiskIsLostAgain(t *testing.T) {
	often(t)
	_, all := startPlan(t, 1, 0, quick)
	mustSubmit(t, all[1].Replica, "before", 5) // otherwise it has nothing to forget
	closed(t, all[1])
	backup := all[1].copy(t)
	all[1].identityOnly(t)
	all[1].open(t)
	reachAll(t, all, 2)
	for epoch, again := range []func(){
		func() { all[1].identityOnly(t) },
		func() { all[1].restore(t, backup) },
	} {
		mustSubmit(t, all[1].Replica, "again", 5)
		closed(t, all[1])
		again()
		all[1].open(t)
		reachAll(t, all, uint32(epoch)+3)
	}
	mustSubmit(t, all[1].Replica, "after", 5)
}

// restore puts back a replica's folder from a copy.
func (r *resident) restore(tb testing.TB, from string) {
	tb.Helper()
	if err := errors.Join(os.RemoveAll(r.dir), os.CopyFS(r.dir, os.DirFS(from)),
		r.lock()); err != nil {
		tb.Fatal(err)
	}
}

// lock gives the keys in a folder that was copied the mode that they had.
func (r *resident) lock() error {
	keys, err := filepath.Glob(filepath.Join(r.dir, "*.key"))
	for _, key := range keys {
		err = errors.Join(err, os.Chmod(key, 0o600))
	}
	return err
}

// behaves makes a replica misbehave.
func behaves(tb testing.TB, name string) node.Wrap {
	tb.Helper()
	b, ok := attack.Named(name)
	if !ok {
		tb.Fatalf("there is no attack %q", name)
	}
	var does byzantine.Switch
	does.Set(b, 0)
	return does.Wrap
}

// TestEphemeralReplicaComesBack: a replica that remembered nothing can start again as a durable one, with a
// new key.
func TestEphemeralReplicaComesBack(t *testing.T) { vtime.Test(t, testEphemeralReplicaComesBack) }

func testEphemeralReplicaComesBack(t *testing.T) {
	often(t)
	p := newPlan(t, 1, 0, quick)
	p.setStorage(t, config.StorageEphemeral, 2)
	all := p.residents(t)
	mustSubmit(t, all[1].Replica, "ephemeral", 5)
	closed(t, all[1])
	p.setStorage(t, config.StorageDurable, 2)
	for range 2 { // the second time it remembers
		all[1].open(t)
		reachAll(t, all, 2)
		mustSubmit(t, all[1].Replica, "durable", 5)
		closed(t, all[1])
	}
}
