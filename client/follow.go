package client

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/operator"
)

// Operators can change a running cluster: its replicas, their addresses, f, limits (docs/spec/client-protocol.md). A
// client
// hears that from the replicas that it knows, asks them for the change, and believes what f+1 say alike. Until it has
// that, it goes on with what it knows, as far as that fits.

// mostPause is the longest pause between two times that the replicas are asked how the cluster has changed.
const mostPause = 15 * time.Second

// follow goes from epoch to epoch with the cluster.
func (c *Client) follow(life context.Context) {
	first := c.config().BackoffMax / 4
	for pause := first; life.Err() == nil; {
		if !c.outdated() && !c.config().translated() {
			select {
			case <-c.news:
			case <-life.Done():
			}
			continue
		}
		select { // all clients hear of a change at the same time
		case <-time.After(pause/2 + rand.N(pause/2+1)):
		case <-life.Done():
			return
		}
		if pause = min(2*pause, mostPause); c.advance(life) {
			pause = first
		}
	}
}

// outdated reports whether f+1 replicas have said that they are in a later epoch, or do not know the client.
func (c *Client) outdated() bool {
	said, epoch := 0, c.config().Epoch
	for _, l := range c.all() {
		l.mu.Lock()
		if l.epoch > epoch || l.denied {
			said++
		}
		l.mu.Unlock()
	}
	return said >= c.enough()
}

// translated reports whether the configuration is one that an older client has saved.
func (c *Config) translated() bool { return c.source != nil && reconfig.IsTranslation(c.source) }

// advance enters the next epoch, or replaces a translation of the running one with its original. It returns false
// unless f+1 replicas return the same configuration.
func (c *Client) advance(life context.Context) bool {
	cfg := c.config()
	ctx, cancel := context.WithTimeout(life, 4*cfg.Dial)
	defer cancel()
	var replicas []operator.Address
	for _, r := range cfg.Replicas {
		replicas = append(replicas, operator.Address{Clients: r.Address, PublicKey: r.PublicKey})
	}
	after := cfg.Epoch
	if cfg.translated() && !c.outdated() {
		after--
	}
	d := operator.Following(ctx, replicas, c.enough(), cfg.Key, after)
	if d == nil || d.Change.Cluster != cfg.Cluster {
		return false
	}
	next := d.Change.Next
	if err := c.enterEpoch(next); err != nil {
		cfg.Log.Warn("cannot switch to the cluster's new configuration", "epoch", next.Epoch, "why", err)
		return false
	}
	reconfig.KeepCurrent(cfg.ClusterFile, next, cfg.Log)
	if cfg.OnChange != nil {
		cfg.OnChange(next)
	}
	return true
}

// after is the configuration in the next epoch of the cluster.
func (c *Config) after(next config.Cluster) (Config, error) {
	cfg := *c
	cfg.enter(next)
	cfg.BufferBytes = max(cfg.BufferBytes, cfg.UpdateBytes)
	cfg.Home = 0
	for _, r := range c.Replicas {
		if r.ID == c.Home {
			cfg.Home = 1 + slices.IndexFunc(cfg.Replicas, func(n Replica) bool { return n.PublicKey.Equal(r.PublicKey) })
		}
	}
	return cfg, cfg.check()
}

// admits reports whether a cluster takes updates of this client.
func (c *Client) admits(cluster config.Cluster) bool {
	own := func(r config.Replica) bool { return string(r.PublicKey) == string(c.id[:]) }
	if slices.ContainsFunc(cluster.Replicas, own) {
		return !cluster.NoReplicaUpdates
	}
	return cluster.AnyClient || slices.Contains(cluster.Clients, [32]byte(c.id))
}

// enterEpoch goes on in another epoch: with its replicas, and with the updates that have no result.
func (c *Client) enterEpoch(next config.Cluster) error {
	before := c.config()
	cfg, err := before.after(next)
	if err != nil {
		return err
	}
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return ErrClosed
	}
	c.cfg.Store(&cfg)
	c.link()
	c.removed = !c.admits(next)
	again := c.reconsider(before, &cfg)
	if c.renumbering.open() {
		clear(c.renumbering.answers)
		c.askNumbers()
	}
	c.mu.Unlock()
	signal(c.change)
	c.readings.stir()
	cfg.Log.Info("switched to the cluster's new configuration", "epoch", next.Epoch)
	for p, payload := range again {
		if err := c.hand(p, payload); err != nil {
			c.resolve(p, err)
		}
	}
	return nil
}

func (r Replica) equal(other Replica) bool {
	return r.ID == other.ID && r.Address == other.Address && r.PublicKey.Equal(other.PublicKey)
}
