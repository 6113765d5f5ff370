package cluster

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sim/vtime"
)

// statesTime is a replica whose summaries have at least a given time.
type statesTime struct {
	core.Machine
	time *atomic.Int64
}

func (s statesTime) Step(now clock.Instant, in core.Input, out *effect.Output) {
	before := len(out.Sends)
	s.Machine.Step(now, in, out)
	for _, send := range out.Sends[before:] {
		if m, ok := send.Msg.(*wire.Summary); ok {
			m.Time = max(m.Time, s.time.Load())
		}
	}
}

func dialAsNewClient(t *testing.T, running config.Cluster) *client.Client {
	t.Helper()
	key := testcluster.Key(0)
	if running.AnyClient {
		key = client.NewKey()
	}
	cfg := client.FromCluster(running, key)
	cfg.Retry = 500 * time.Millisecond // replicas that connect late answer only when they are asked
	return testcluster.Dial(t, cfg)
}

// wantOneShot submits an update as a program does that starts for one update.
func wantOneShot(t *testing.T, running config.Cluster) {
	t.Helper()
	for ctx := within(t); ; { // Renumber gives up on replicas that are starting: then the program is run again
		c := dialAsNewClient(t, running)
		err := c.Renumber(ctx)
		if err == nil {
			_, err = c.Submit(ctx, []byte("once"), client.Urgent())
		}
		if c.Close(); err == nil {
			return
		} else if !errors.Is(err, client.ErrSessionExpired) {
			t.Fatal(err)
		}
	}
}

// moveTimeAhead restarts all replicas with clocks that are ten years ahead, until the session table has forgotten a
// client of that time, and then with correct clocks.
func moveTimeAhead(t *testing.T, all []*resident, running config.Cluster) {
	restart := func(wrap node.Wrap) {
		lose(t, all...)
		for _, r := range all {
			r.wrap = wrap
			r.open(t)
		}
		reachAll(t, all, 1)
	}
	var stated atomic.Int64
	stated.Store(time.Now().AddDate(10, 0, 0).UnixNano())
	restart(func(_ node.WrapContext, m core.Machine) core.Machine { return statesTime{m, &stated} })
	for ctx := within(t); ; stated.Add(int64(time.Minute)) {
		// Submit would replace an expired number without an error.
		pending, err := dialAsNewClient(t, running).SubmitAsync(ctx, []byte("by the clock"), client.Urgent())
		if err == nil {
			_, err = pending.Result()
		}
		if errors.Is(err, client.ErrSessionExpired) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		wantOneShot(t, running)
	}
	restart(nil)
}

// TestClocksWereAhead: a cluster whose ordered time is ten years ahead says so, serves new clients, is reconfigured by
// the time that it reports, rotates a key, and continues after the loss of its quorum.
//
//make:test-long
func TestClocksWereAhead(t *testing.T) { vtime.Test(t, testClocksWereAhead) }

func testClocksWereAhead(t *testing.T) {
	skipIfShort(t)
	p := newPlan(t, 1, 0, func(c *config.Cluster, n *config.Node) {
		quick(c, n)
		c.AnyClient = true
		c.Rules, c.Limits.Sessions = 3, 1 // without offers, every ordinal has fresh summaries
	})
	all := p.residents(t)
	running := p.current()
	moveTimeAhead(t, all, running)
	for epoch := uint32(2); epoch <= 3; epoch++ { // after a restart, and at the start of an epoch
		all[0].warns(t, "clock", "ahead of this machine's clock")
		wait.Until(t, "r1 reports the ordered time", func() bool {
			state, err := survey.Ask(within(t), running.Replicas[0], patience, (*operator.Conn).State)
			if err != nil {
				t.Fatalf("r1 reports the time %v: %v", p.now, err)
			}
			p.now = time.Unix(0, state.Time)
			return p.now.After(time.Now().AddDate(9, 0, 0))
		})
		running = p.reconfigure(t, config.Edits{Settings: []string{fmt.Sprint("rules=", 2*epoch)}})
	}
	wantOneShot(t, running)

	loseDisks(t, all[1])
	reachAll(t, all, 4)
	if _, err := all[1].Submit(within(t), nil); errors.Is(err, prime.ErrSessionExpired) { // numbered before it had state
		submitRounds(t, all[1], "again", 1)
	} else if err != nil && (!errors.Is(err, prime.ErrOutcomeUnknown) || errors.Is(err, context.DeadlineExceeded)) {
		t.Fatal(err)
	}

	lose(t, all[2:]...)
	running = p.replaceLost(t)
	reachAll(t, all, 5)
	wantOneShot(t, running)
	all[3].warns(t, "clock", "ahead of this machine's clock")
}

// TestBackupFromTheFuture: a cluster that is restored from a backup whose ordered time is ten years ahead warns, and
// serves new clients.
func TestBackupFromTheFuture(t *testing.T) { vtime.Test(t, testBackupFromTheFuture) }

func testBackupFromTheFuture(t *testing.T) {
	skipIfShort(t)
	public, key, _ := ed25519.GenerateKey(nil)
	settings := func(c *config.Cluster, n *config.Node) {
		quick(c, n)
		c.Readers = [][32]byte{[32]byte(public)}
	}
	var stated atomic.Int64
	stated.Store(time.Now().AddDate(10, 0, 0).UnixNano())
	p := newPlan(t, 0, 0, settings)
	r := p.all[0]
	r.wrap = func(_ node.WrapContext, m core.Machine) core.Machine { return statesTime{m, &stated} }
	r.open(t)
	submitRounds(t, r, "before", 40)
	wait.Until(t, "a checkpoint is stable", func() bool { return r.Status().Checkpoints.Stable > 0 })
	restored := newPlan(t, 0, 0, settings)
	restored.restoreFrom(t, p, key)
	restored.residents(t)[0].warns(t, "clock", "ahead of this machine's clock")
	wantOneShot(t, restored.current())
}
