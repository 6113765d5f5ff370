package cluster

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sim/vtime"
)

// draft is a change to the next epoch with other settings, which the operator has signed.
func (o *operators) draft(tb testing.TB, running config.Cluster, settings ...string) *reconfig.Document {
	tb.Helper()
	return o.document(tb, running, config.Edits{Settings: settings})
}

// vote asks a replica for its vote for a change of the operator.
func (o *operators) vote(tb testing.TB, running config.Cluster, id int, d *reconfig.Document) (reconfig.Vote, error) {
	tb.Helper()
	return askReplica(tb, o.key, running, id, func(ctx context.Context, c *operator.Conn) (v reconfig.Vote, err error) {
		wait.Until(tb, "the replica is ready to vote", func() bool {
			v, err = c.Vote(ctx, d)
			return !errors.Is(err, operator.ErrLater)
		})
		return v, err
	})
}

// TestNoVotesForKeysOfOthers: a compromised replica cannot take a client's key for its next session key. The others
// would take that client for it, and refuse what the client submits.
func TestNoVotesForKeysOfOthers(t *testing.T) {
	skipIfShort(t)
	vtime.Test(t, testNoVotesForKeysOfOthers)
}

func testNoVotesForKeysOfOthers(t *testing.T) {
	p := newPlan(t, 1, 0, testcluster.Unsigned) // a listed key could not even be proposed
	all := p.residents(t)
	running := p.current()
	victim := newCustomer("victim")
	if err := victim.dial(t, running); err != nil {
		t.Fatal(err)
	}
	permanent := p.Load(1).Key
	sign := func(statement []byte) ([]byte, error) { return ed25519.Sign(permanent, statement), nil }
	d, err := reconfig.NewRenewal(running, p.who, 1, victim.id[:], sign)
	if err != nil {
		t.Fatal(err)
	}
	d.Introduce(running, permanent)
	renew := func(id int) error {
		_, err := askReplica(t, p.key, running, id, func(ctx context.Context, c *operator.Conn) (reconfig.Vote, error) {
			return c.Renew(ctx, d, sign)
		})
		return err
	}
	for id := 2; id <= 4; id++ {
		if err := renew(id); err == nil || !strings.Contains(err.Error(), "renewal.introduction") {
			t.Errorf("r%d votes for a key that r1 does not have: %v", id, err)
		}
	}
	d.Introduce(running, victim.key) // but for that, the change is right
	if err := renew(2); err != nil && !errors.Is(err, operator.ErrLater) {
		t.Error(err)
	}
	if err := errors.Join(victim.submit(within(t)), submitMany(within(t), all[0].Replica, "after", 1)); err != nil {
		t.Error(err)
	}
}

// TestWhatHasVotesIsThere: an operator has several changes voted for, and submits none. As long as the first can be
// decided, all replicas have it.
func TestWhatHasVotesIsThere(t *testing.T) { vtime.Test(t, testWhatHasVotesIsThere) }

func testWhatHasVotesIsThere(t *testing.T) {
	skipIfShort(t)
	p, all := startPlan(t, 1, 0, quick)
	running := p.current()
	var first *reconfig.Document
	var votes []reconfig.Vote
	for i := range 9 {
		d := p.draft(t, running, fmt.Sprint("limits.sessions=", 20000+i))
		for id := 1; id <= 4; id++ {
			v, err := p.vote(t, running, id, d)
			if refused := err != nil; refused != (i == 8) {
				t.Fatalf("r%d, change %d: %v", id, i+1, err)
			}
			if i == 0 {
				first, votes = d, append(votes, v)
			}
		}
	}
	p.commit(t, running, first, votes)
	reachAll(t, all, 2)
	if err := submitMany(within(t), all[0].Replica, "after", 1); err != nil {
		t.Error(err)
	}
}

// TestNoVoteForWhatCannotBeOpened: a replica that could not go on after a change says so before there is one.
func TestNoVoteForWhatCannotBeOpened(t *testing.T) {
	vtime.Test(t, testNoVoteForWhatCannotBeOpened)
}

func testNoVoteForWhatCannotBeOpened(t *testing.T) {
	skipIfShort(t)
	p := newPlan(t, 1, 0, quick)
	testcluster.Edit(t, p.ReplicaDir(2), func(_ *config.Cluster, n *config.Node) { n.Network.BudgetBytes = 5 << 20 })
	p.residents(t)
	d := p.draft(t, p.Config, "limits.ordinal_window=2000", "limits.history=2000", "limits.checkpoint_ordinals=2000")
	if _, err := p.vote(t, p.Config, 1, d); err != nil {
		t.Error(err)
	}
	_, err := p.vote(t, p.Config, 2, d)
	if err == nil || !strings.Contains(err.Error(), "r2 could not run epoch 2: node.toml: network.budget_bytes") {
		t.Errorf("r2 votes: %v", err)
	}
}

// TestNextKeyIsLost: a replica that waits for a key whose private half is gone from its folder gets another one from
// prime recover. So does one that still has it, because an intruder may know that key.
func TestNextKeyIsLost(t *testing.T) {
	cfg := newPlan(t, 1, 0, quick).Load(1)
	next, renewal := filepath.Join(cfg.Dir, config.SessionKeyFile(2)), filepath.Join(cfg.Dir, datadir.RenewalFile)
	var said []string
	for _, lose := range []bool{false, false, true} {
		if lose {
			if err := os.Remove(next); err != nil {
				t.Fatal(err)
			}
		}
		if err := prime.Forget(cfg, "a test"); err != nil {
			t.Fatal(err)
		}
		text, err := os.ReadFile(renewal)
		if err != nil {
			t.Fatal(err)
		}
		said = append(said, string(text))
	}
	if _, err := config.ReadKey(next); err != nil || said[0] == said[1] || said[1] == said[2] {
		t.Errorf("%v\n%s", err, strings.Join(said, "\n"))
	}
}

// TestWayBackByAnothersFolder: a replica that was away for longer than the others keep changes comes back with its own
// keys and the cluster.toml of another one, also if it has had another session key than its first.
func TestWayBackByAnothersFolder(t *testing.T) { vtime.Test(t, testWayBackByAnothersFolder) }

func testWayBackByAnothersFolder(t *testing.T) {
	often(t)
	_, all := startPlan(t, 1, 0, quick)
	lose := func(files ...string) {
		closed(t, all[1])
		all[1].identityOnly(t)
		for _, name := range files {
			text, err := os.ReadFile(filepath.Join(all[0].dir, name))
			if err == nil {
				err = os.WriteFile(filepath.Join(all[1].dir, name), text, 0o644)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		all[1].open(t)
	}
	for epoch, files := range [][]string{nil, {config.ClusterFile, reconfig.OperatorsFile}} {
		mustSubmit(t, all[0].Replica, fmt.Sprint("in ", epoch+1), 5)
		lose(files...)
		reachAll(t, all, uint32(epoch+2))
	}
	mustSubmit(t, all[1].Replica, "after", 5)
	wantExecuted(t, 15, all...)
}

// TestEditedAddressesDoNotShutOut: r6 was away when r2 got a new key. Its cluster.toml has another address of r1, as
// anybody may edit it. It goes on in the next epoch.
func TestEditedAddressesDoNotShutOut(t *testing.T) {
	vtime.Test(t, testEditedAddressesDoNotShutOut)
}

func testEditedAddressesDoNotShutOut(t *testing.T) {
	often(t)
	_, all := startPlan(t, 1, 1, quick)
	submitRounds(t, all[0], "before", 3)
	lose(t, all[5])
	testcluster.Edit(t, all[5].dir, func(c *config.Cluster, _ *config.Node) {
		c.Replicas[0].ClientAddress = unusedAddress(t)
	})
	closed(t, all[1])
	all[1].identityOnly(t)
	all[1].open(t)
	reachAll(t, all[:5], 2)
	all[5].open(t)
	reachAll(t, all, 2)
}
