package operator

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"fmt"
	"sync"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// askConfiguration requests the whole cluster.toml that a statement names.
const askConfiguration = "configuration"

// Dialer implements succession.Dialer.
type Dialer struct {
	Key crypto.Signer // the caller's; nil selects a new one for each connection
}

// Dial implements succession.Dialer.
func (d Dialer) Dial(ctx context.Context, address string) (_ succession.Conn, err error) {
	if d.Key == nil {
		if _, d.Key, err = ed25519.GenerateKey(nil); err != nil {
			return nil, err
		}
	}
	c, err := (&Address{Clients: address, anybody: true}).Dial(ctx, d.Key)
	if err != nil {
		return nil, err
	}
	key, err := clientwire.PeerKey(c.conn.(*tls.Conn).ConnectionState())
	if err != nil {
		c.raw.Close()
		return nil, err
	}
	return unpinned{c, key[:]}, nil
}

// unpinned is a connection and the key that its peer has proved.
type unpinned struct {
	*Conn
	key ed25519.PublicKey
}

// Key implements succession.Conn.
func (c unpinned) Key() ed25519.PublicKey { return c.key }

// Close does not wait for a peer that has stopped reading.
func (c unpinned) Close() error { return c.raw.Close() }

// Current implements succession.Conn.
func (c unpinned) Current(ctx context.Context, after uint32) (*succession.Statement, error) {
	a, err := c.ask(ctx, &question{Ask: askChain, After: after, Current: true}, maxFrame)
	if err != nil {
		return nil, err
	}
	return a.Current, nil
}

// Configuration asks for the whole cluster.toml of a recent epoch.
func (c *Conn) Configuration(ctx context.Context, epoch uint32) (string, error) {
	a, err := c.ask(ctx, &question{Ask: askConfiguration, After: epoch - 1}, maxFrame)
	if err != nil {
		return "", err
	}
	return a.Configuration, nil
}

// described is the statement about an epoch, and its whole configuration.
type described struct {
	began     *reconfig.Document
	cluster   *config.Cluster
	statement succession.Statement
	text      string
}

// descriptions caches the newest description, which all clients request after a change.
type descriptions struct {
	mu     sync.Mutex
	newest *described
}

// describe returns the description of the epoch that a document began, or of the server's own if that is nil. The
// document is preferred, because operators may have edited the addresses in this replica's cluster.toml.
func (c *conversation) describe(began *reconfig.Document) *described {
	cache := &c.server.descriptions
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if cache.newest != nil && cache.newest.began == began {
		return cache.newest
	}
	d := &described{began: began, cluster: &c.server.cluster}
	if began != nil {
		d.cluster = &began.Change.Next
	}
	d.statement, d.text = succession.StatementOf(*d.cluster, began)
	if cache.newest == nil || d.cluster.Epoch >= cache.newest.cluster.Epoch {
		cache.newest = d
	} else {
		c.server.work.Charge(c.party, encodeCost*len(d.text))
	}
	return d
}

// showCurrent answers with the statement about the newest epoch, if that is after the given one.
func (c *conversation) showCurrent(after uint32, a *answer) error {
	var began *reconfig.Document
	if recent := c.member.Chain(max(c.server.cluster.Epoch, 1) - 1); len(recent) > 0 { // Serve has epoch 0
		began = recent[len(recent)-1]
	}
	d := c.describe(began)
	if d.cluster.Epoch <= after {
		return nil
	}
	if began == nil && c.member.State().Newest == 0 {
		return errors.New("the replica is waiting to join") // its cluster.toml may be from an abandoned change
	}
	statement := d.statement
	if began != nil && succession.LacksCompletion(began) {
		state := c.member.State()
		g, _ := d.cluster.Group() // it was checked when it was read
		statement.Pending = state.Epoch != statement.Epoch || len(state.Connected)+1 < g.Quorum()
	}
	statement.Submits = reconfig.MaySubmit(d.cluster, c.key())
	a.Current = &statement
	return c.acquireSlot(len(statement.Settings))
}

// showConfiguration answers with the whole configuration of a recent epoch.
func (c *conversation) showConfiguration(after uint32, a *answer) error {
	var began *reconfig.Document
	if recent := c.member.Chain(after); len(recent) > 0 && recent[0].Change.Epoch == after+1 {
		began = recent[0]
	} else if c.server.cluster.Epoch != after+1 {
		return fmt.Errorf("the replica runs epoch %d, and lacks that configuration", c.server.cluster.Epoch)
	}
	if err := c.acquireSlot(maxFrame); err != nil { // before the text is in memory
		return err
	}
	a.Configuration = c.describe(began).text
	return nil
}
