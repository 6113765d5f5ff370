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
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/lab/testcluster"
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
		testcluster.Edit(tb, p.ReplicaDir(id), func(_ *config.Cluster, n *config.Node) { n.Storage.Mode = mode })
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
		all := p.residentsOf(t, simple)
		updates := submitAt(t, all[3])
		for range 2 {
			p.reconfigure(t, config.Edits{}, 4)
		}
		wantExecuted(t, updates.end(t), all...)
		wantSameStream(t, all...)
		all[3].complete(t)
		if epoch := p.Load(4).Cluster.Epoch; epoch != 3 {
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
//
//make:test-long
//make:test-virtual snapshots
func TestJoinedEphemeralReplica(t *testing.T) {
	skipIfShort(t)
	eachKind(t, func(t *testing.T, simple bool) {
		p := newPlan(t, 1, 0, replicasSubmit)
		all := p.residentsOf(t, simple)
		submitRounds(t, all[0], "before", 3)
		lose(t, all[3])
		r, public := newcomer(t, 4)
		running := p.change(t, p.current(), config.Edits{Replace: []config.Replica{public}}, 4)
		p.Node.Storage.Mode = config.StorageEphemeral
		if all[3] = r; simple {
			r.bare = &bare{}
		}
		r.join(t, p, running)
		reachAll(t, all, 2)
		wantExecuted(t, 3, all...)
		if _, err := all[0].Submit(within(t), []byte(host.Filler)); !errors.Is(err, prime.ErrFalseDecision) {
			t.Fatalf("a filler is left out of the stream, and Submit returns %v", err)
		}
		submitRounds(t, r, "joined", 1)
		p.reconfigure(t, config.Edits{}, 4)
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
	all := p.residentsOf(t, true)
	running, c := p.current(), p.listedCustomer("client")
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
	p.reconfigure(t, config.Edits{}, 5, 6)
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
		all := p.residentsOf(t, simple)
		running := p.current()
		if simple {
			_, err := p.vote(t, running, 1, p.draft(t, running))
			wantRefusal(t, err, "ephemeral", "no snapshots")
			all[0].warns(t, "no-votes", "no snapshots")
			return
		}
		updates := submitAt(t, all[1])
		for range 2 {
			p.reconfigure(t, config.Edits{})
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
	loseDisks(t, all[1])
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
	all := p.residents(t)
	stale := p.Load(4)
	p.reconfigure(t, config.Edits{})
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
	all := p.residents(t)
	submitRounds(t, all[2], "before", 3)
	wantExecuted(t, 3, all...)
	lose(t, all[2:]...)
	p.replaceLost(t)
	reachAll(t, all, 2)
	submitRounds(t, all[0], "after", 1)
	wantExecuted(t, 4, all...)
}

// reopenAfterReset is runAfterReset, and requires that each replica of an earlier epoch ends at least once.
func reopenAfterReset(t *testing.T, all []*resident, epoch uint32) {
	t.Helper()
	behind := make(map[int]bool)
	for i, r := range all {
		if r.Status().Epoch < epoch {
			behind[i] = true
		}
	}
	for _, i := range runAfterReset(t, all, epoch) {
		delete(behind, i)
	}
	for i := range behind {
		t.Errorf("%s has entered epoch %d without ErrReset", all[i].name, epoch)
	}
}

// runAfterReset reopens replicas after each ErrReset, until all run in an epoch. They may end in any order, because one
// may learn of the reset only from peers that were opened again. It returns their indexes.
func runAfterReset(t *testing.T, all []*resident, epoch uint32) (reopened []int) {
	t.Helper()
	wait.Until(t, "all run after the reset", func() bool {
		arrived := true
		for i, r := range all {
			if r.Err() != nil {
				wantEnded(t, r.Replica, errkind.ErrReset)
				r.open(t)
				reopened = append(reopened, i)
			}
			s := r.Status()
			arrived = arrived && s.Epoch == epoch && s.State == "running"
		}
		return arrived
	})
	return reopened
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
	all := p.residents(t)
	stale := p.Load(1)
	running := p.reconfigure(t, config.Edits{})
	submitRounds(t, all[0], "before", 1)
	wantExecuted(t, 1, all...)
	lose(t, all...)
	stale.Cluster.Reset, running.Reset = config.ResetAutomatic, config.ResetAutomatic
	_, err := prime.Open(stale, &ledger{})
	wantRefusal(t, err, "has reached epoch 2")
	for _, r := range all {
		testcluster.Edit(t, r.dir, func(c *config.Cluster, _ *config.Node) { *c = running })
		r.open(t)
	}
	reopenAfterReset(t, all, 3)
	submitRounds(t, all[0], "after", 1)
	wantExecuted(t, 1, all...)
	running = p.current()
	_, err = p.vote(t, running, 1, p.draft(t, running))
	wantRefusal(t, err, `reset = "automatic"`)
}
