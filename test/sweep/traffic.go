package sweep

import (
	"context"
	"errors"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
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
		c.retry("connecting the client", func(ctx context.Context) (err error) {
			c.client, err = client.Dial(ctx, cfg)
			return err
		})
	}
}

// submit submits an update through the client, which must learn the outcome whatever the fault.
func (c *cluster) submit(options ...client.Option) {
	c.connect()
	c.retry("an update of the client", func(ctx context.Context) error {
		update := c.updates.Add(1)
		r, err := c.client.Submit(ctx, payload(update), options...)
		switch {
		case errors.Is(err, client.ErrOverloaded) && !errors.Is(err, client.ErrOutcomeUnknown):
			c.must(c.history.refuse(update))
			return err
		case err != nil && !errors.Is(err, client.ErrResultLost):
			c.fatalf("an update of the client failed: %v; %v", err, c.converged())
		}
		c.must(c.history.acknowledge(entry{update, r.Ordinal, r.Index}, r.Value, err != nil))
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
	update := c.updates.Add(1)
	r, err := s.replica.Submit(ctx, payload(update))
	switch {
	case isClosed(s.killed):
		return errKilled
	case c.scenario.Variant == variantSecure:
		if c.must(c.history.refuse(update)); errors.Is(err, prime.ErrReplicaUpdates) {
			c.submit(client.Via(m.id))
			return nil
		}
	case err == nil, errors.Is(err, prime.ErrResultLost):
		if err != nil { // a replica whose application skips the update can report it before any other has executed it
			c.retry("the execution of an ordered update", func(context.Context) error {
				return c.history.acknowledge(entry{Update: update}, nil, true)
			})
		}
		c.must(c.history.acknowledge(entry{update, r.Ordinal, r.Index}, r.Result, err != nil))
		return nil
	case !errors.Is(err, prime.ErrOutcomeUnknown) && !errors.Is(err, prime.ErrSessionExpired):
		if wrong := c.history.refuse(update); wrong != nil {
			s.Fatalf("%v: %v", wrong, err)
		}
	}
	m.log.Info("SWEEP: Submit failed", "update", update, "error", err)
	return err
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
