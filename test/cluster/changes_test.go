package cluster

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/chans"
)

// operators changes clusters in tests.
type operators struct {
	key ed25519.PrivateKey
	who reconfig.Operators
	now time.Time // from which the deadline of a change counts; zero: the clock
}

// document returns the signed change that makes the edits.
func (o *operators) document(tb testing.TB, running config.Cluster, edits config.Edits,
	away ...int) *reconfig.Document {
	tb.Helper()
	return o.sign(tb, o.unsigned(tb, running, edits, away...))
}

// unsigned returns the change that makes the edits, for a test to alter.
func (o *operators) unsigned(tb testing.TB, running config.Cluster, edits config.Edits, away ...int) reconfig.Change {
	tb.Helper()
	next, err := running.Edit(edits)
	if err != nil {
		tb.Fatal(err)
	}
	next.Epoch++
	next.RulesSince = reconfig.RulesSince(running, next)
	return reconfig.Change{Cluster: running.ID, Epoch: next.Epoch, Before: running.Digest(), Next: next,
		Until: cmp.Or(o.now, time.Now()).Add(time.Hour), Absent: away, Operators: o.who}
}

func (o *operators) sign(tb testing.TB, change reconfig.Change) *reconfig.Document {
	tb.Helper()
	d, err := reconfig.NewDocument(change)
	if err != nil {
		tb.Fatal(err)
	}
	d.Sign(o.key)
	return d
}

// change changes a running cluster: the replicas vote, but for those that are away, and one of them submits the
// decision.
func (o *operators) change(tb testing.TB, running config.Cluster, edits config.Edits, away ...int) config.Cluster {
	tb.Helper()
	d := o.document(tb, running, edits, away...)
	o.commit(tb, running, d, o.votes(tb, running, d))
	return d.Change.Next
}

// votes collects the votes of all replicas that a change does not name as absent.
func (o *operators) votes(tb testing.TB, running config.Cluster, d *reconfig.Document) (votes []reconfig.Vote) {
	tb.Helper()
	for _, r := range running.Replicas {
		if !slices.Contains(d.Change.Absent, r.ID) {
			vote, err := o.vote(tb, running, r.ID, d)
			if err != nil {
				tb.Fatal(err)
			}
			votes = append(votes, vote)
		}
	}
	return votes
}

// commit submits a change at the replica that has voted last.
func (o *operators) commit(tb testing.TB, running config.Cluster, d *reconfig.Document, votes []reconfig.Vote) {
	tb.Helper()
	decision, err := reconfig.NewDecision(running, d, votes)
	if err != nil {
		tb.Fatal(err)
	}
	decide := func(ctx context.Context, c *operator.Conn) (uint64, error) { return c.Decide(ctx, decision.Payload()) }
	ordinal, err := askReplica(tb, o.key, running, int(votes[len(votes)-1].Replica), decide)
	if err != nil || ordinal == 0 {
		tb.Fatalf("decided at ordinal %d: %v", ordinal, err)
	}
}

// reconfigure is change for the current configuration. It waits until all replicas that run are in the next epoch.
func (p *plan) reconfigure(tb testing.TB, edits config.Edits, away ...int) config.Cluster {
	tb.Helper()
	next := p.change(tb, p.current(), edits, away...)
	for i, r := range p.all {
		if !slices.Contains(away, i+1) || !chans.Closed(r.Done()) {
			reach(tb, r.Replica, next.Epoch)
		}
	}
	return next
}

// reach waits until a replica is in an epoch.
func reach(tb testing.TB, r *prime.Replica, epoch uint32) {
	tb.Helper()
	for e := range r.Events(within(tb)) {
		if e.Epoch >= epoch {
			return
		}
	}
	if s := r.Status(); s.Epoch < epoch {
		tb.Fatalf("%s in epoch %d, not %d; error: %v", s.State, s.Epoch, epoch, r.Err())
	}
}

// TestClusterChanges: operators change a setting while updates come. None is lost or executed twice, and neither the
// programs that submit nor the applications notice anything; a replica that starts again goes on in the new epoch.
//
//make:test-race
func TestClusterChanges(t *testing.T) {
	skipIfShort(t)
	vtime.Test(t, testClusterChanges)
}

func testClusterChanges(t *testing.T) {
	p, all := startPlan(t, 1, 0, durableReplicas)
	updates := submitAt(t, all[1])
	p.reconfigure(t, config.Edits{Settings: []string{"limits.sessions=20000"}})
	count := updates.end(t)
	mustSubmit(t, all[0].Replica, "after", 5)
	last := all[0].Status().Ordinal
	cfg := closed(t, all[2])
	if logs, err := filepath.Glob(filepath.Join(cfg.Dir, "journal*")); err != nil || len(logs) != 2 {
		t.Errorf("%v, %v: want the log of epoch 2 and its mark only", logs, err)
	}
	if cfg.Cluster.Epoch != 2 || cfg.Cluster.Limits.Sessions != 20000 {
		t.Errorf("the folder has epoch %d with %d sessions", cfg.Cluster.Epoch, cfg.Cluster.Limits.Sessions)
	}
	all[2].open(t)
	if _, err := all[2].Records(within(t), last); err != nil {
		t.Fatal(err)
	}
	mustSubmit(t, all[2].Replica, "again", 5)
	wantExecuted(t, count+10, all...)
}
