package sweep

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/outcomecheck"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/manage"
)

const (
	replayerID       = 2       // the Byzantine replica of an operation that replays
	firstUpdateBytes = 8 << 10 // its limits.update_bytes until the reconfiguration
	// orderingTime is about the time from Submit to the result.
	orderingTime = 3 * time.Millisecond
)

// provokeOutcomes is the operation "callers". Processes with wrong clocks share a key, repeat payloads and
// abandon calls. A reconfiguration then makes refused updates valid, and a Byzantine replica replays all updates.
func provokeOutcomes(c *cluster) {
	c.boot()
	rng, past := c.scenario.random("clocks"), time.Now()
	clock := outcomecheck.RandomClock(rng, past)
	var clients [2]*client.Client
	var dialing sync.WaitGroup
	for i := range clients {
		dialing.Go(func() { clients[i] = c.dial(clock, 1+i) })
	}
	dialing.Wait()
	c.injector.arm()
	ctx, cancel := context.WithTimeout(context.Background(), 100*orderingTime)
	defer cancel()
	for _, conn := range clients { // both, so that numbers from their clock stay equal
		c.outcomes.Submit(ctx, outcomecheck.Client("oversized", conn, client.Urgent()), payload(oversizedUpdate))
	}

	var updates [len(clients)][]*outcomecheck.Update
	for i, by := range []outcomecheck.Caller{outcomecheck.Client("client 1", clients[0]),
		outcomecheck.AsyncClient("client 2", clients[1], client.FailFast())} {
		c.traffic.Go(func() { updates[i] = c.call(by, feature.SharedKeys.In(c.config.Rules)) })
	}
	for _, m := range append([]*machine{c.machine("m1"), c.machine("m4")}, c.followers()...) {
		if s := m.up(); s != nil {
			c.traffic.Go(func() { c.call(s.caller(), true) })
		}
	}
	if rng.IntN(2) == 0 {
		c.traffic.Wait()
	}
	c.replayer.Replay(math.MaxInt)
	c.admitRefused()
	c.traffic.Wait()

	c.must(clients[0].Close())
	clients[0] = c.dial(outcomecheck.RandomClock(rng, past), 1)
	restarted := outcomecheck.Client("restarted client", clients[0])
	c.traffic.Go(func() { c.call(outcomecheck.Client("client 2, later", clients[1]), true) })
	for _, u := range updates[0] {
		c.resume(restarted, u)
	}
	c.call(restarted, true)
	c.traffic.Wait()
	c.must(errors.Join(clients[0].Close(), clients[1].Close()))
	time.Sleep(time.Until(past.Add(1100 * time.Millisecond))) // numbers from a clock that is just too fast become valid
	c.replayAll()
}

// dial starts another process with the client's key. It expects a higher size limit than the cluster has at first.
func (c *cluster) dial(clock func() time.Time, home int) (conn *client.Client) {
	cfg := client.FromCluster(c.config, c.clientKey)
	cfg.Home, cfg.UpdateBytes, cfg.Log = home, 2*firstUpdateBytes, c.log.With("on", fmt.Sprint("client", home))
	c.retry("connecting a client", func(ctx context.Context) (err error) {
		conn, err = client.Dial(clientwire.WithClock(ctx, clock), cfg)
		return err
	})
	return conn
}

// call submits an update and waits for it, and then abandons one, which it may resume. Any outcome is acceptable that
// is true. Before rules 8, processes with one key must not submit equal payloads concurrently.
func (c *cluster) call(by outcomecheck.Caller, mayRepeat bool) []*outcomecheck.Update {
	rng := c.scenario.random(by.Name)
	next := func() []byte {
		if mayRepeat && rng.IntN(4) > 0 {
			return payload(repeatedUpdate)
		}
		return payload(c.updates.Add(1))
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*hangTime)
	defer cancel()
	awaited := c.outcomes.Submit(ctx, by, next())
	abandoned := c.outcomes.Abandon(rng, orderingTime, by, next())
	if rng.IntN(2) == 0 {
		c.resume(by, abandoned)
	}
	c.log.Info("SWEEP: outcomes", "awaited", awaited, "abandoned", abandoned)
	return []*outcomecheck.Update{awaited, abandoned}
}

func (c *cluster) resume(by outcomecheck.Caller, u *outcomecheck.Update) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	c.outcomes.Resume(ctx, by, u)
}

// admitRefused raises the size limit, lets the follower submit, and selects the rules for shared keys.
func (c *cluster) admitRefused() {
	edits := config.Edits{Settings: []string{fmt.Sprint("limits.update_bytes=", 2*firstUpdateBytes),
		fmt.Sprint("rules=", config.NewestRules)}}
	if !c.config.AnyClient {
		edits.AddClients = [][32]byte{client.PublicKey(c.followerKey)}
	}
	c.reconfigure(manage.Change{Edits: edits, Absent: c.absent()})
}

func (c *cluster) replayAll() {
	c.settle("before the replay")
	before, _ := c.replayer.Progress()
	c.replayer.Replay(math.MaxInt)
	c.retry("the replay", func(context.Context) error {
		if replayed, done := c.replayer.Progress(); !done || replayed == before {
			return fmt.Errorf("%d updates were sent", replayed-before)
		}
		return nil
	})
}

// byzantine reports whether the machine replays updates. No fault hits it, because it could not restart.
func (m *machine) byzantine() bool { return m.cluster.operation.replays && m.id == replayerID }

// attackOptions returns the options that make a replica Byzantine, if the operation says so.
func (m *machine) attackOptions(key ed25519.PrivateKey) []prime.Option {
	if !m.byzantine() {
		return nil
	}
	c := m.cluster
	c.replayer.AddClient(c.clientKey)
	c.replayer.AddClient(c.followerKey)
	port, err := c.replayer.Listen(m.replica().ClientAddress, func() (ed25519.PrivateKey, error) { return key, nil })
	c.must(err)
	return []prime.Option{c.replayer.Option(), prime.WithListeners(nil, port)}
}
