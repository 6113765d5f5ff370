package operator

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// Released clients refuse a configuration with a protocol version that they do not know, so they get a translation.
// Their requests do not name a release. The replica infers it from the client connections of the same key
// (docs/adr/0089-translations.md).

// The protocol versions that every client can parse whose best offer in TLS is the given protocol name.
const (
	plainRules = 2 // clientwire.ALPN: release 2
	queryRules = 5 // clientwire.QueryALPN: releases 3 and 4
	batchRules = 7 // clientwire.BatchALPN: release 5
)

const (
	// oldClientTime is how long the connection of an old client counts after its end. A client that was removed, or has
	// an outdated f or auth, stays connected only for the handshake.
	oldClientTime = 15 * time.Second
	// originalTime is how long a key gets the original after a connection of a program that needs it has ended. An old
	// client with the same key retries.
	originalTime = 3 * time.Second
	// maxEnded is how many ended connections of each kind are remembered.
	maxEnded = 4096
)

// Costs of a translation, for each byte of the configuration.
const (
	encodeCost = 4
	parseCost  = 32 // if the document is archived
)

// Programs remembers which kinds of programs use each key, across epochs. The zero value is ready for use.
type Programs struct {
	old     connections[int]    // clients up to release 4, by the protocol version that they can parse
	batch   connections[int]    // later clients; after release 5, they ask for originals
	current connections[uint32] // later clients and followers, by epoch
}

// connections counts the connections that are open or have ended recently, by key and tag.
type connections[T comparable] struct {
	mu    sync.Mutex
	count map[tagged[T]]int
	ended []ended[T] // oldest first
}

type tagged[T comparable] struct {
	key [32]byte
	tag T
}

type ended[T comparable] struct {
	tagged[T]
	expires time.Time
}

// add counts a connection until linger has passed after the call of end. All calls must pass the same linger.
func (c *connections[T]) add(key [32]byte, tag T, linger time.Duration) (end func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.count == nil {
		c.count = map[tagged[T]]int{}
	}
	id := tagged[T]{key, tag}
	c.count[id]++
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.ended = append(c.ended, ended[T]{id, time.Now().Add(linger)})
		c.expire()
	}
}

func (c *connections[T]) has(key [32]byte, tag T) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expire()
	return c.count[tagged[T]{key, tag}] > 0
}

func (c *connections[T]) expire() {
	for len(c.ended) > maxEnded || len(c.ended) > 0 && !time.Now().Before(c.ended[0].expires) {
		c.remove(c.ended[0].tagged)
		c.ended = c.ended[1:]
	}
}

// forgetEnded stops counting the ended connections of a key.
func (c *connections[T]) forgetEnded(key [32]byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = slices.DeleteFunc(c.ended, func(e ended[T]) bool {
		if e.key == key {
			c.remove(e.tagged)
		}
		return e.key == key
	})
}

func (c *connections[T]) remove(id tagged[T]) {
	if c.count[id]--; c.count[id] == 0 {
		delete(c.count, id)
	}
}

// ClientConnected notes a client connection that has proved key, with the protocol names that it offered in TLS. The
// caller must call end once, when the connection has ended.
func (s *Server) ClientConnected(key [32]byte, offered []string) (end func()) {
	switch {
	case slices.Contains(offered, clientwire.BatchALPN):
		s.programs.old.forgetEnded(key) // the program may have been upgraded
		endCurrent, endOld := s.currentConnected(key), s.programs.batch.add(key, batchRules, oldClientTime)
		return func() {
			endCurrent()
			endOld()
		}
	case slices.Contains(offered, clientwire.QueryALPN):
		return s.programs.old.add(key, queryRules, oldClientTime)
	case slices.Contains(offered, clientwire.ALPN):
		return s.programs.old.add(key, plainRules, oldClientTime)
	}
	return func() {} // not a released Go client
}

func (s *Server) currentConnected(key [32]byte) (end func()) {
	return s.programs.current.add(key, s.cluster.Epoch, originalTime)
}

// key returns the key that the peer has proved, or zero on a connection without TLS.
func (c *conversation) key() (key [32]byte) {
	if conn, ok := c.conn.(interface{ ConnectionState() tls.ConnectionState }); ok {
		key, _ = clientwire.PeerKey(conn.ConnectionState()) // the handshake has checked it
	}
	return key
}

// usesGoLibrary reports whether the peer's certificate has the constant fields that every release of the Go library
// writes. Other implementations need no translation, and may check the signatures that a translation lacks.
func (c *conversation) usesGoLibrary() bool {
	conn, ok := c.conn.(interface{ ConnectionState() tls.ConnectionState })
	return ok && slices.ContainsFunc(conn.ConnectionState().PeerCertificates, func(cert *x509.Certificate) bool {
		return cert.Subject.CommonName == "prime" && cert.SerialNumber.Cmp(big.NewInt(1)) == 0 &&
			cert.NotBefore.Unix() == 0 && cert.NotAfter.Equal(time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC))
	})
}

// supportedRules returns the newest protocol version that the answer to a chain request may have.
func (c *conversation) supportedRules(q *question) int {
	s, key := c.server, c.key()
	isReplica := func(r config.Replica) bool { return bytes.Equal(r.PublicKey, key[:]) }
	switch {
	case q.Original, c.askedToRead, !c.usesGoLibrary(), slices.ContainsFunc(s.cluster.Replicas, isReplica):
	case s.cluster.Rules < batchRules: // followers of release 4 still work, and look like its clients
	case s.programs.current.has(key, q.After):
		return batchRules
	case s.programs.old.has(key, plainRules):
		return plainRules
	case s.programs.old.has(key, queryRules):
		return queryRules
	case s.programs.batch.has(key, batchRules):
		return batchRules
	}
	return config.NewestRules
}

// showTranslated is show for a peer that supports the given protocol version.
func (c *conversation) showTranslated(d *reconfig.Document, rules int, a *answer) error {
	if err := c.acquireSlot(d.Size()); err != nil {
		return err
	}
	translated := d.Translate(rules)
	if translated != d {
		c.server.work.Charge(c.party, encodeCost*d.Size())
	}
	return c.show(translated, a)
}

// showArchivedTranslated is showArchived for a peer that supports the given protocol version.
func (c *conversation) showArchivedTranslated(old *reconfig.Archived, rules int, a *answer) error {
	if err := c.showArchived(old, a); err != nil || rules >= c.server.cluster.Rules {
		return err
	}
	c.server.work.Charge(c.party, parseCost*old.Size())
	d, err := reconfig.ParseDocument(a.Change)
	if err != nil {
		return err
	}
	return c.showTranslated(d, rules, a)
}
