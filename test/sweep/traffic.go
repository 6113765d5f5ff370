package sweep

import (
	"context"
	"errors"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/lab/outcomecheck"
	"github.com/primebft/prime/internal/proto/feature"
)

func (c *cluster) context() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), c.patience())
}

// load submits updates in the background: count through the client, and as many at each replica that the operation
// targets. A replica that has lost a message of its own then signs a different one in its place.
func (c *cluster) load(count int) {
	c.traffic.Go(func() {
		for range count {
			c.submit()
		}
	})
	for _, name := range c.operation.targets {
		m := c.machine(name)
		c.traffic.Go(func() {
			for range count {
				c.retry("an update at "+m.name, func(context.Context) error { return c.submitAt(m) })
			}
		})
	}
}

// loadUntilTruncation orders enough updates for several checkpoints. It pauses for a replica that would otherwise fall
// too far behind for its application.
func (c *cluster) loadUntilTruncation() {
	for range 12 {
		c.load(2)
		if c.traffic.Wait(); c.application.Way == app.NoWay && c.shortHistory() {
			c.settle("under load")
		}
	}
	c.settle("after the load")
}

// connect creates the client at its first use.
func (c *cluster) connect() {
	c.connecting <- struct{}{}
	defer func() { <-c.connecting }()
	if c.client == nil {
		cfg := client.FromCluster(c.config, c.clientKey)
		cfg.Home, cfg.Log = 1, c.log.With("on", "client")
		c.ownsNumbers = feature.SharedKeys.In(c.config.Rules)
		c.retry("connecting the client", func(ctx context.Context) (err error) {
			c.client, err = client.Dial(ctx, cfg)
			return err
		})
	}
}

// submit submits an update through the client, which must learn the outcome whatever the fault.
func (c *cluster) submit(options ...client.Option) { c.submitUpdate(0, options...) }

// submitUpdate is submit for an update with a special number. With 0, each attempt gets the next ordinary one.
func (c *cluster) submitUpdate(update uint64, options ...client.Option) {
	c.connect()
	c.retry("an update of the client", func(ctx context.Context) error {
		number := update
		if number == 0 {
			number = c.updates.Add(1)
		}
		u := c.outcomes.Submit(ctx, outcomecheck.Client("client", c.client, options...), payload(number))
		switch {
		case u.Verdict == outcomecheck.Never && errors.Is(u.Err, client.ErrOverloaded):
			return u.Err
		case !c.ownsNumbers && errors.Is(u.Err, client.ErrResultLost):
			// The client cannot know that no other process has used its number (docs/spec/client-protocol.md). None
			// has, so the checker must find this update in the stream.
			u.Verdict = outcomecheck.Executed
		case u.Verdict != outcomecheck.Executed:
			c.fatalf("an update of the client failed: %v; %v", u.Err, c.converged())
		}
		return nil
	})
}

func (c *cluster) closeClient() {
	if c.client != nil {
		c.must(c.client.Close())
		c.client = nil
	}
}

// submitAt submits an update at a replica. An error means that it was refused, or that its outcome is unknown. In a
// secure cluster the replica must refuse it, and the client submits one through that replica instead.
func (c *cluster) submitAt(m *machine) error {
	s := m.up()
	if s == nil {
		return m.whyDown()
	}
	ctx, cancel := c.context()
	defer cancel()
	u := c.outcomes.Submit(ctx, s.caller(), payload(c.updates.Add(1)))
	switch secure := c.scenario.secure(); {
	case isClosed(s.killed):
		return errKilled
	case secure && u.Verdict != outcomecheck.Never:
		s.Fatalf("a replica of a secure cluster has not refused an update: %v", u)
	case secure && errors.Is(u.Err, prime.ErrReplicaUpdates):
		c.submit(client.Via(m.id))
		return nil
	case u.Verdict == outcomecheck.Executed:
		return nil
	}
	m.log.Info("SWEEP: Submit failed", "update", u)
	return u.Err
}

// caller returns the replica or follower for the checker of outcomes.
func (s *service) caller() outcomecheck.Caller {
	by := outcomecheck.Caller{Name: s.machine.name, Killed: s.killed}
	if s.replica != nil {
		by.Conn = s.replica.Conn()
	} else {
		by.Conn, by.Key = s.follower.Conn(), client.PublicKey(s.machine.cluster.followerKey)
	}
	return by
}

// retry repeats an action until it succeeds, and fails the scenario if that takes too long.
func (c *cluster) retry(what string, action func(context.Context) error) {
	ctx, cancel := c.context()
	defer cancel()
	for begun := time.Now(); ; time.Sleep(5*time.Millisecond + time.Since(begun)/4) {
		err := action(ctx)
		if err == nil {
			return
		}
		if ctx.Err() != nil {
			c.logStatus()
			c.fatalf("%s did not succeed in %v: %v", what, c.patience(), err)
		}
	}
}
