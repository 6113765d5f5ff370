package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/errkind"
)

func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
}

// setStorage writes a storage mode into the node.toml of replicas.
func (p *plan) setStorage(tb testing.TB, mode config.StorageMode, ids ...int) {
	tb.Helper()
	for _, id := range ids {
		cfg := p.config(tb, id)
		cfg.Node.Storage.Mode = mode
		if err := os.WriteFile(filepath.Join(cfg.Dir, config.NodeFile), cfg.Node.Encode(), 0o600); err != nil {
			tb.Fatal(err)
		}
	}
}

// wantSameStream submits an update at the first replica, and compares the streams of all up to that update.
func wantSameStream(tb testing.TB, all ...*resident) {
	tb.Helper()
	last, err := submit(within(tb), all[0].Replica, []byte("last"))
	if err != nil {
		tb.Fatal(err)
	}
	want, _ := all[0].DigestAt(last.Ordinal)
	for _, r := range all {
		if _, err := r.Records(within(tb), last.Ordinal); err != nil && !errors.Is(err, prime.ErrRecordsGone) {
			tb.Fatalf("%s: %v", r.name, err)
		}
		if got, ok := r.DigestAt(last.Ordinal); !ok || got != want {
			tb.Errorf("%s has digest %x (%v) at ordinal %d, want %x", r.name, got, ok, last.Ordinal, want)
		}
	}
}

// wantRefusal fails unless err contains all the given texts.
func wantRefusal(tb testing.TB, err error, texts ...string) {
	tb.Helper()
	for _, text := range texts {
		if err == nil || !strings.Contains(err.Error(), text) {
			tb.Fatalf("got error %v, want one with %q", err, text)
		}
	}
}

// TestMixedStorageKeepsAcknowledgedUpdates: an ephemeral replica takes updates through two reconfigurations for which
// it does not vote. Every replica executes each acknowledged update once.
func TestMixedStorageKeepsAcknowledgedUpdates(t *testing.T) {
	skipIfShort(t)
	eachKind(t, func(t *testing.T, simple bool) {
		p := newPlan(t, 1, 0, quick)
		p.setStorage(t, config.StorageEphemeral, 4)
		o, all := p.newOperators(t), p.residentsOf(t, simple)
		updates, running := submitAt(t, all[3]), p.config(t, 1).Cluster
		for epoch := uint32(2); epoch <= 3; epoch++ {
			running = o.change(t, running, config.Edits{}, 4)
			reachAll(t, all, epoch)
		}
		wantExecuted(t, updates.end(t), all...)
		wantSameStream(t, all...)
		all[3].complete(t)
		if epoch := p.config(t, 4).Cluster.Epoch; epoch != 3 {
			t.Errorf("cluster.toml of the ephemeral replica has epoch %d, want 3", epoch)
		}
		for _, pattern := range []string{"journal*", "checkpoints", "history", "ending.json"} {
			if found, _ := filepath.Glob(filepath.Join(all[3].dir, pattern)); len(found) > 0 {
				t.Errorf("the ephemeral replica has written %v", found)
			}
		}
	})
}

// TestMixedStorageDeliversOneStream: an update that has the form of a decision is the same record at durable and
// ephemeral replicas.
func TestMixedStorageDeliversOneStream(t *testing.T) {
	skipIfShort(t)
	vtime.Test(t, testMixedStorageDeliversOneStream)
}

func testMixedStorageDeliversOneStream(t *testing.T) {
	p := newPlan(t, 1, 0, replicasSubmit)
	p.setStorage(t, config.StorageEphemeral, 4)
	all := p.residents(t)
	payload := append([]byte("prime-change-decision-v1"), make([]byte, 46)...)
	if _, err := submit(within(t), all[3].Replica, payload); err != nil {
		t.Fatal(err)
	}
	wantSameStream(t, all...)
}

// TestJoinedEphemeralReplica: an ephemeral replica that joins gets the state, leaves fillers out of its stream as the
// others do, and follows the next reconfiguration.
func TestJoinedEphemeralReplica(t *testing.T) {
	skipIfShort(t)
	eachKind(t, func(t *testing.T, simple bool) {
		p := newPlan(t, 1, 0, replicasSubmit)
		o, all := p.newOperators(t), p.residentsOf(t, simple)
		submitRounds(t, all[0], "before", 3)
		lose(t, all[3])
		r, public := newcomer(t, 4)
		running := o.change(t, p.config(t, 1).Cluster, config.Edits{Replace: []config.Replica{public}}, 4)
		node := config.Local()
		node.Storage.Mode = config.StorageEphemeral
		_, err := config.JoinRunning(r.dir, running, node)
		err = errors.Join(err, os.WriteFile(filepath.Join(r.dir, reconfig.OperatorsFile), o.who.Encode(), 0o644))
		if err != nil {
			t.Fatal(err)
		}
		if all[3] = r; simple {
			r.bare = &bare{}
		}
		r.open(t)
		reachAll(t, all, 2)
		wantExecuted(t, 3, all...)
		if _, err := all[0].Submit(within(t), []byte(host.Filler)); !errors.Is(err, prime.ErrFalseDecision) {
			t.Fatalf("a filler is left out of the stream, and Submit returns %v", err)
		}
		submitRounds(t, r, "joined", 1)
		o.change(t, running, config.Edits{}, 4)
		reachAll(t, all, 3)
		wantSameStream(t, all...)
		wantExecuted(t, 5, all...)
		r.complete(t)
	})
}

// TestTwoEphemeralReplicasAtAChange: four of six replicas are durable, and operators change the cluster without the two
// others, which could give a client f+1 equal results. Every acknowledged update is executed once by every replica.
func TestTwoEphemeralReplicasAtAChange(t *testing.T) {
	vtime.Test(t, testTwoEphemeralReplicasAtAChange)
}

func testTwoEphemeralReplicasAtAChange(t *testing.T) {
	skipIfShort(t)
	p := newPlan(t, 1, 1, quick)
	p.setStorage(t, config.StorageEphemeral, 5, 6)
	o, all := p.newOperators(t), p.residentsOf(t, true)
	running, c := p.config(t, 1).Cluster, p.listedCustomer(t, "client")
	if err := c.dial(t, running); err != nil {
		t.Fatal(err)
	}
	var stop atomic.Bool
	var acknowledged atomic.Int64
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop.Store(true)
	ctx := within(t)
	for k := range 8 {
		clients.Go(func() {
			for n := 0; !stop.Load(); n++ {
				if _, err := c.Submit(ctx, fmt.Append(nil, k, "-", n)); err != nil {
					t.Error(err)
					return
				}
				acknowledged.Add(1)
			}
		})
	}
	o.change(t, running, config.Edits{}, 5, 6)
	reachAll(t, all, 2)
	stop.Store(true)
	clients.Wait()
	wantExecuted(t, int(acknowledged.Load()), all...)
	wantSameStream(t, all...)
}

// TestEphemeralClusterChanges: replicas that are all ephemeral vote for a reconfiguration and carry the state into the
// next epoch, if their application has snapshots. Otherwise they refuse, because none could write the last checkpoint.
func TestEphemeralClusterChanges(t *testing.T) {
	skipIfShort(t)
	eachKind(t, func(t *testing.T, simple bool) {
		p := newPlan(t, 1, 0, quick)
		p.setStorage(t, config.StorageEphemeral, 1, 2, 3, 4)
		o, all := p.newOperators(t), p.residentsOf(t, simple)
		running := p.config(t, 1).Cluster
		if simple {
			_, err := o.vote(t, running, 1, o.draft(t, running))
			wantRefusal(t, err, "ephemeral", "no snapshots")
			all[0].warns(t, "no-votes", "no snapshots")
			return
		}
		updates := submitAt(t, all[1])
		for epoch := uint32(2); epoch <= 3; epoch++ {
			running = o.change(t, running, config.Edits{})
			reachAll(t, all, epoch)
		}
		wantExecuted(t, updates.end(t), all...)
		wantSameStream(t, all...)
	})
}

// TestKeyRotationWithEphemeralReplica: a replica that has lost its disk needs the votes of all three others, one of
// which is ephemeral.
func TestKeyRotationWithEphemeralReplica(t *testing.T) {
	vtime.Test(t, testKeyRotationWithEphemeralReplica)
}

func testKeyRotationWithEphemeralReplica(t *testing.T) {
	skipIfShort(t)
	p := newPlan(t, 1, 0, quick)
	p.setStorage(t, config.StorageEphemeral, 4)
	all := p.residents(t)
	submitRounds(t, all[1], "before", 3)
	updates := submitAt(t, all[3])
	lose(t, all[1])
	all[1].identityOnly(t)
	all[1].open(t)
	reachAll(t, all, 2)
	wantExecuted(t, updates.end(t)+3, all...)
}

// TestEphemeralReplicaStopsBeforeClusterFile: an ephemeral replica signs in epoch 2 and stops while its cluster.toml
// is still that of epoch 1. Started as a durable replica, it needs a new key for epoch 2, without asking its peers.
func TestEphemeralReplicaStopsBeforeClusterFile(t *testing.T) {
	vtime.Test(t, testEphemeralReplicaStopsBeforeClusterFile)
}

func testEphemeralReplicaStopsBeforeClusterFile(t *testing.T) {
	skipIfShort(t)
	p := newPlan(t, 1, 0, quick)
	p.setStorage(t, config.StorageEphemeral, 4)
	o, all := p.newOperators(t), p.residents(t)
	stale := p.config(t, 4)
	o.change(t, stale.Cluster, config.Edits{})
	reachAll(t, all, 2)
	submitRounds(t, all[3], "signed", 1)
	lose(t, all...)
	stale.Node.Storage.Mode = config.StorageDurable
	all[3].openWith(t, stale, &ledger{})
	if _, err := os.Stat(filepath.Join(stale.Dir, datadir.RenewalFile)); err != nil {
		t.Fatalf("the replica is %s, and keeps its key: %v", all[3].Status().State, err)
	}
}

// TestEphemeralSurvivors: two ephemeral replicas survive the loss of the other two, and continue with new ones.
func TestEphemeralSurvivors(t *testing.T) { vtime.Test(t, testEphemeralSurvivors) }

func testEphemeralSurvivors(t *testing.T) {
	skipIfShort(t)
	p := newPlan(t, 1, 0, quick)
	p.setStorage(t, config.StorageEphemeral, 1, 2)
	o, all := p.newOperators(t), p.residents(t)
	running := p.config(t, 1).Cluster
	submitRounds(t, all[2], "before", 3)
	wantExecuted(t, 3, all...)
	lose(t, all[2:]...)
	from, edits := o.seal(t, running, 1, 2), config.Edits{}
	for i := 2; i < 4; i++ {
		r, public := newcomer(t, i+1)
		all[i], edits.Replace = r, append(edits.Replace, public)
	}
	d := o.emergency(t, running, from, from.Ordinal, edits)
	if err := errors.Join(o.survive(t, running, 1, d), o.survive(t, running, 2, d)); err != nil {
		t.Fatal(err)
	}
	for _, r := range all[2:] {
		r.join(t, o, d.Change.Next)
	}
	reachAll(t, all, 2)
	submitRounds(t, all[0], "after", 1)
	wantExecuted(t, 4, all...)
}

// reopenAfterReset is runAfterReset, and requires that each replica of an earlier epoch ends at least once.
func reopenAfterReset(t *testing.T, all []*resident, epoch uint32, open func(i int)) {
	t.Helper()
	behind := make(map[int]bool)
	for i, r := range all {
		if r.Status().Epoch < epoch {
			behind[i] = true
		}
	}
	runAfterReset(t, all, epoch, func(i int) {
		delete(behind, i)
		open(i)
	})
	for i := range behind {
		t.Errorf("%s has entered epoch %d without ErrReset", all[i].name, epoch)
	}
}

// runAfterReset reopens replicas after each ErrReset, until all run in an epoch. They may end in any order, because one
// may learn of the reset only from peers that were opened again.
func runAfterReset(t *testing.T, all []*resident, epoch uint32, open func(i int)) {
	t.Helper()
	wait.Until(t, "all run after the reset", func() bool {
		arrived := true
		for i, r := range all {
			if r.Err() != nil {
				wantEnded(t, r.Replica, errkind.ErrReset)
				open(i)
			}
			s := r.Status()
			arrived = arrived && s.Epoch == epoch && s.State == "running"
		}
		return arrived
	})
}

// wantEnded waits until a replica has ended by itself, and checks its error.
func wantEnded(tb testing.TB, r *prime.Replica, want error) {
	tb.Helper()
	select {
	case <-r.Done():
	case <-within(tb).Done():
		tb.Fatalf("the replica is still %s, want %v", r.Status().State, want)
	}
	if err := r.Err(); !errors.Is(err, want) {
		tb.Fatalf("the replica has ended with %v, want %v", err, want)
	}
}

// TestResetAfterReconfiguration: an ephemeral cluster that was reconfigured and has stopped can still be given reset.
// That takes the configuration of its last epoch. From then on it refuses reconfigurations.
func TestResetAfterReconfiguration(t *testing.T) { vtime.Test(t, testResetAfterReconfiguration) }

func testResetAfterReconfiguration(t *testing.T) {
	skipIfShort(t)
	p := newPlan(t, 1, 0, quick)
	p.setStorage(t, config.StorageEphemeral, 1, 2, 3, 4)
	o, all := p.newOperators(t), p.residents(t)
	stale := p.config(t, 1)
	running := o.change(t, stale.Cluster, config.Edits{})
	reachAll(t, all, 2)
	submitRounds(t, all[0], "before", 1)
	wantExecuted(t, 1, all...)
	lose(t, all...)
	stale.Cluster.Reset, running.Reset = config.ResetAutomatic, config.ResetAutomatic
	_, err := prime.Open(stale, &ledger{})
	wantRefusal(t, err, "has reached epoch 2")
	for _, r := range all {
		if err := os.WriteFile(filepath.Join(r.dir, config.ClusterFile), running.Encode(), 0o644); err != nil {
			t.Fatal(err)
		}
		r.open(t)
	}
	reopenAfterReset(t, all, 3, func(i int) { all[i].open(t) })
	submitRounds(t, all[0], "after", 1)
	wantExecuted(t, 1, all...)
	running = p.config(t, 1).Cluster
	_, err = o.vote(t, running, 1, o.draft(t, running))
	wantRefusal(t, err, `reset = "automatic"`)
}
