package client

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/operator"
)

// A client notices a later epoch on its connections, and finds it with a succession.Search. Until then it continues
// with the configuration that it has, as far as that fits (docs/spec/client-protocol.md).

// following is the state of the client's search, under Client.mu.
type following struct {
	unsaved  *succession.Found // entered, but not yet saved and passed to OnChange
	err      error             // of the last attempt
	finished chan struct{}     // closed and replaced after each attempt
}

// follow keeps the client in the cluster's current epoch.
func (c *Client) follow(life context.Context) {
	succession.Watch(life, c.news, c.behind, func(ctx context.Context) error {
		err := c.advance(ctx)
		c.mu.Lock()
		defer c.mu.Unlock()
		close(c.following.finished)
		c.following.err, c.following.finished = err, make(chan struct{})
		return err
	}, c.config().Log)
}

func (c *Client) followState() following {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.following
}

// behind reports whether the client has an epoch to find, to save or to judge.
func (c *Client) behind() bool {
	return c.outdated() || c.followState().unsaved != nil || c.currentFloor().earlier.wanted
}

// outdated reports whether f+1 replicas show signs of a later epoch. One suffices if too few others are left to serve
// the client. So f Byzantine replicas cannot cause searches in a working cluster.
func (c *Client) outdated() bool {
	c.mu.Lock()
	cfg, links, removed := c.config(), c.links, c.removed
	c.mu.Unlock()
	signs, usable := 0, 0
	for _, l := range links {
		l.mu.Lock()
		if l.epoch > cfg.Epoch || l.otherKey || l.denied && !removed {
			signs++
		} else if l.why == "" || l.denied {
			usable++
		}
		l.mu.Unlock()
	}
	return signs > cfg.F || signs > 0 && usable <= cfg.F || cfg.source != nil && reconfig.IsTranslation(cfg.source)
}

// search starts from the exported fields, which the program may have set or changed.
func (c *Config) search() succession.Search {
	var source config.Cluster
	if c.source != nil {
		source = *c.source
	}
	anchor := source
	anchor.ID, anchor.Epoch, anchor.F, anchor.Replicas = c.Cluster, c.Epoch, c.F, nil
	for _, r := range c.Replicas {
		member, _ := source.Replica(r.ID)
		member.ID, member.PublicKey = r.ID, r.PublicKey
		if r.Address != cmp.Or(member.LocalAddress, member.ClientAddress) {
			member.ClientAddress, member.LocalAddress, member.FormerAddress = r.Address, "", ""
		}
		anchor.Replicas = append(anchor.Replicas, member)
	}
	return succession.Search{Dialer: operator.Dialer{Key: c.Key}, Anchor: anchor, DialTimeout: c.Dial, Book: c.book}
}

// advance enters a later epoch if there are signs of one, and then saves it.
func (c *Client) advance(ctx context.Context) error {
	floorErr := c.judgeEarlierFloor(ctx) // it may need the keys of a later epoch
	if !c.outdated() {
		return cmp.Or(c.save(ctx), floorErr)
	}
	search := c.config().search()
	search.Dialer = c.idle.Dialer(c.config().Key, search.Anchor.F)
	c.searching.Store(true)
	found, err := search.Next(ctx)
	if err == nil && c.config().Receipts { // a result carries the whole configuration
		err = search.Complete(ctx, found)
	}
	c.searching.Store(false)
	if err == nil {
		err = c.enterAndFetch(ctx, found)
	}
	return cmp.Or(err, c.save(ctx), floorErr)
}

// save passes the entered epoch to ClusterFile and OnChange. Only these need its lists of clients and readers.
func (c *Client) save(ctx context.Context) error {
	cfg, found := c.config(), c.followState().unsaved
	if found == nil {
		return nil
	}
	if !found.Partial || cfg.savesLists(cfg.Log, found) {
		if err := cfg.search().Complete(ctx, found); err != nil {
			return err
		}
		found.KeepCurrent(cfg.ClusterFile, cfg.book, cfg.Log)
		c.notifier.Add(found.Cluster)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.following.unsaved = nil
	return nil
}

// savesLists reports whether ClusterFile or OnChange can take an epoch's whole configuration, and logs why not.
func (c *Config) savesLists(log *slog.Logger, found *succession.Found) bool {
	return c.OnChange != nil || reconfig.CanKeepCurrent(c.ClusterFile, found.Cluster.Epoch, log)
}

// finishSaving lets a short-lived program keep its file current. It gives up after one failed attempt.
func (c *Client) finishSaving() {
	if cfg := c.config(); cfg.Epoch == 0 || cfg.ClusterFile == "" && cfg.OnChange == nil {
		return
	}
	limit := time.After(succession.CloseTimeout)
	for state := c.followState(); c.behind(); {
		select {
		case <-state.finished:
		case <-limit:
			return
		case <-c.life.Done():
			return
		}
		if state = c.followState(); state.err != nil {
			return
		}
	}
}

// checkSize refuses a payload above UpdateBytes. If there are signs of a later epoch, which may have a higher limit, it
// first waits for one attempt to enter that.
func (c *Client) checkSize(ctx context.Context, size int) error {
	if size <= c.config().UpdateBytes {
		return nil
	}
	if attempt := c.followState().finished; c.config().Epoch != 0 && c.outdated() {
		select {
		case <-attempt:
		case <-time.After(c.callTimeout()):
		case <-ctx.Done():
		case <-c.life.Done():
		}
	}
	switch cfg := c.config(); {
	case size <= cfg.UpdateBytes:
		return nil
	case cfg.UpdateBytes == clientwire.MaxPayload:
		return fmt.Errorf("%w: %d bytes; no cluster allows more than %d", ErrOversized, size, cfg.UpdateBytes)
	case cfg.source == nil || cfg.UpdateBytes != cfg.source.Limits.UpdateBytes:
		return fmt.Errorf("%w: %d bytes; the program has set Config.UpdateBytes to %d; set it to 0 to follow the "+
			"cluster's limit", ErrOversized, size, cfg.UpdateBytes)
	default:
		return fmt.Errorf("%w: %d bytes; the cluster's limit is %d", ErrOversized, size, cfg.UpdateBytes)
	}
}

// after is the configuration in the next epoch of the cluster.
func (c *Config) after(next config.Cluster) (Config, error) {
	cfg := *c
	cfg.noteChoices()
	cfg.enter(next)
	cfg.restoreChoices()
	cfg.Home = 0
	for _, r := range c.Replicas {
		if r.ID == c.Home {
			cfg.Home = cmp.Or(c.idByIdentity(r, next), r.idAmong(cfg.Replicas))
		}
	}
	return cfg, cfg.check()
}

// idByIdentity returns the ID of the replica with r's identity key in a later configuration, or 0.
func (c *Config) idByIdentity(r Replica, next config.Cluster) int {
	if c.source == nil {
		return 0
	}
	was, ok := c.source.Replica(r.ID)
	if !ok || !was.PublicKey.Equal(r.PublicKey) { // the program has changed Config.Replicas
		return 0
	}
	same := func(n config.Replica) bool { return slices.Equal(n.Permanent(), was.Permanent()) }
	return 1 + slices.IndexFunc(next.Replicas, same)
}

// idAmong returns the replica's ID in a later configuration, or 0. After a key rotation, its address identifies it.
func (r Replica) idAmong(later []Replica) int {
	return cmp.Or(1+slices.IndexFunc(later, func(n Replica) bool { return n.PublicKey.Equal(r.PublicKey) }),
		1+slices.IndexFunc(later, func(n Replica) bool { return n.Address == r.Address }))
}

// enterEpoch goes on in another epoch: with its replicas, and with the updates that have no result.
func (c *Client) enterEpoch(found *succession.Found) error {
	before, next := c.config(), found.Cluster
	cfg, err := before.after(*before.book.Reachable(&next))
	if err != nil {
		return err
	}
	c.mu.Lock()
	c.following.unsaved = found // also while Close waits for it
	c.cfg.Store(&cfg)
	c.floor.enter(before, found)
	c.rebuildLinks()
	c.router.ClearShares()
	c.removed = !found.Submits(c.id)
	again := c.reconsider(before, &cfg)
	c.numbers.DiscardAnswers()
	c.sendSurvey()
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
