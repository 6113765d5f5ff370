package cluster

import (
	"cmp"
	"crypto/ed25519"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
)

// operators changes clusters in tests.
type operators struct {
	key ed25519.PrivateKey
	who reconfig.Operators
	now time.Time // from which the deadline of a change counts; zero: the clock
}

// newOperators installs an operator at all replicas.
func (p *plan) newOperators(tb testing.TB) *operators {
	tb.Helper()
	public, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		tb.Fatal(err)
	}
	o := &operators{key: key, who: reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{public}}}
	for i := range p.group.N() {
		path := filepath.Join(p.config(tb, i+1).Dir, reconfig.OperatorsFile)
		if err := os.WriteFile(path, o.who.Encode(), 0o644); err != nil {
			tb.Fatal(err)
		}
	}
	return o
}

// document returns the signed change that makes the edits.
func (o *operators) document(tb testing.TB, running config.Cluster, edits config.Edits,
	away ...int) *reconfig.Document {
	tb.Helper()
	next, err := running.Edit(edits)
	if err != nil {
		tb.Fatal(err)
	}
	next.Epoch++
	d, err := reconfig.NewDocument(reconfig.Change{
		Cluster: running.ID, Epoch: next.Epoch, Before: running.Digest(), Next: next,
		Until: cmp.Or(o.now, time.Now()).Add(time.Hour), Absent: away, Operators: o.who,
	})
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
	ctx := within(tb)
	d := o.document(tb, running, edits, away...)
	next := d.Change.Next
	var votes []reconfig.Vote
	var last *operator.Conn
	for _, r := range running.Replicas {
		if slices.Contains(away, r.ID) {
			continue
		}
		c, err := operator.Dial(ctx, r.ClientAddress, r.PublicKey, o.key)
		if err != nil {
			tb.Fatal(err)
		}
		defer c.Close()
		vote, err := c.Vote(ctx, d)
		if err != nil {
			tb.Fatal(err)
		}
		votes, last = append(votes, vote), c
	}
	decision, err := reconfig.NewDecision(running, d, votes)
	if err != nil {
		tb.Fatal(err)
	}
	if ordinal, err := last.Decide(ctx, decision.Payload()); err != nil || ordinal == 0 {
		tb.Fatalf("decided at ordinal %d: %v", ordinal, err)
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
	p := newPlan(t, 1, 0, func(c *config.Cluster, n *config.Node) {
		n.Storage.Mode = config.StorageDurable
		c.Limits.CheckpointOrdinals = 100
	})
	o := p.newOperators(t)
	ledgers := make([]*ledger, p.group.N())
	all := make([]*prime.Replica, p.group.N())
	for i := range all {
		ledgers[i] = &ledger{}
		all[i] = p.open(t, i+1, ledgers[i])
	}
	var changed atomic.Bool
	submitted := make(chan error, 1)
	count := 0
	go func() {
		for !changed.Load() {
			if err := submitMany(within(t), all[1], fmt.Sprint("before-", count), 5); err != nil {
				submitted <- err
				return
			}
			count++
		}
		submitted <- nil
	}()
	o.change(t, p.config(t, 1).Cluster, config.Edits{Settings: []string{"limits.sessions=20000"}})
	for _, r := range all {
		reach(t, r, 2)
	}
	changed.Store(true)
	if err := <-submitted; err != nil {
		t.Fatal(err)
	}
	mustSubmit(t, all[0], "after", 5)
	last := all[0].Status().Ordinal
	if err := all[2].Close(); err != nil {
		t.Fatal(err)
	}
	if logs, err := filepath.Glob(filepath.Join(p.config(t, 3).Dir, "journal*")); err != nil || len(logs) != 2 {
		t.Errorf("%v, %v: want the log of epoch 2 and its mark only", logs, err)
	}
	cfg := p.config(t, 3)
	if cfg.Cluster.Epoch != 2 || cfg.Cluster.Limits.Sessions != 20000 {
		t.Errorf("the folder has epoch %d with %d sessions", cfg.Cluster.Epoch, cfg.Cluster.Limits.Sessions)
	}
	ledgers[2] = &ledger{}
	again := openReplica(t, cfg, ledgers[2], prime.WithChecks())
	defer again.CloseNow()
	if _, err := again.Records(within(t), last); err != nil {
		t.Fatal(err)
	}
	mustSubmit(t, again, "again", 5)
	for i, l := range ledgers {
		if want := 5*count + 10; l.wait(within(t), want) != want {
			t.Errorf("r%d has executed %d updates, and %d were submitted", i+1, l.wait(within(t), want), want)
		}
	}
}
