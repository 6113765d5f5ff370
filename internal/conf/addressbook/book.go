// Package addressbook records where a client, follower or command reaches the replicas. Behind forwarded ports, such a
// party's own addresses differ from those that the cluster announces. docs/spec/succession.md has the rules.
package addressbook

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"slices"
	"sync"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/address"
)

// state is how a party's own address for a member relates to the announced one.
type state int

const (
	unconfirmed state = iota // the announced address is not known, and assumed to be equal
	direct                   // they are equal
	former                   // they were equal until the member moved
	local                    // they differ by a setting, or although no operator has moved the member
	displaced                // they differ, and the member may have moved
)

type entry struct {
	config.Replica // with the announced address
	own            string
	state          state
	atAnnounced    bool // the member last authenticated there, or a saved file names it first
}

// hasOwn reports whether the entry has an address that the cluster may never have announced.
func (e entry) hasOwn() bool { return e.state == local || e.state == displaced }

// entryOf returns the entry of a replica as a file describes it.
func entryOf(r config.Replica) entry {
	switch own := cmp.Or(r.LocalAddress, r.FormerAddress, r.ClientAddress); own {
	case r.ClientAddress:
		return entry{Replica: r, own: own}
	case r.LocalAddress:
		return entry{Replica: r, own: own, state: local}
	default:
		return entry{Replica: r, own: own, state: displaced, atAnnounced: true}
	}
}

// Book has one party's addresses for the members of the newest epoch that it knows. It is safe for concurrent use. A
// nil Book leaves all addresses as they are given.
type Book struct {
	// OnSwitch, if set before the first use, is called when a connection has changed the result of Rewrite. A member
	// can cause that only once after a move.
	OnSwitch func()

	mu      sync.Mutex
	epoch   uint32
	entries []entry
}

// New returns a book whose own addresses are those of c. If known has one of them, its entry is copied.
func New(c config.Cluster, known *Book) *Book {
	b := &Book{epoch: c.Epoch}
	for _, r := range c.Replicas {
		e, given := known.lookup(r.PublicKey, r.ClientAddress), entryOf(r)
		if given.hasOwn() && (given.own != e.own || !e.hasOwn()) || given.own != e.own && given.own != e.ClientAddress {
			e = given
		}
		r.ClientAddress = e.ClientAddress
		e.Replica = r
		b.entries = append(b.entries, e)
	}
	return b
}

type contextKey struct{}

// With returns a context in which connections to replicas use a book.
func With(ctx context.Context, b *Book) context.Context {
	return context.WithValue(ctx, contextKey{}, b)
}

// From returns the book of a context, or nil.
func From(ctx context.Context) *Book {
	b, _ := ctx.Value(contextKey{}).(*Book)
	return b
}

// Epoch returns the epoch of the book's members.
func (b *Book) Epoch() uint32 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.epoch
}

// Enter takes the announced addresses from a confirmed configuration, unless the book has a later one. unmoved means
// that operators have made no change since the book's epoch.
func (b *Book) Enter(next config.Cluster, unmoved bool) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if next.Epoch < b.epoch {
		return
	}
	entries := trace(b.entries, next.Replicas)
	for i, r := range next.Replicas {
		e := &entries[i]
		switch {
		case e.own == "" || e.own == r.ClientAddress:
			e.own, e.state = r.ClientAddress, direct
		case e.ClientAddress == r.ClientAddress:
		case e.state == unconfirmed && unmoved:
			e.state = local
		case e.state == unconfirmed:
			e.state = displaced
		case e.state == direct:
			e.state = former
		}
		e.Replica, e.atAnnounced = r, e.atAnnounced && e.ClientAddress == r.ClientAddress
	}
	b.epoch, b.entries = next.Epoch, entries
}

// trace returns the entry of each member of a later epoch, which is zero for a new one. A replacement inherits the
// entry of the replica whose address it takes, because a forwarded port leads to an address and not to a key.
func trace(old []entry, members []config.Replica) []entry {
	old, traced := slices.Clone(old), make([]entry, len(members))
	for _, same := range []func(was, is config.Replica) bool{
		func(was, is config.Replica) bool { return was.PublicKey.Equal(is.PublicKey) },
		func(was, is config.Replica) bool { return bytes.Equal(was.Permanent(), is.Permanent()) },
		func(was, is config.Replica) bool { return was.ClientAddress == is.ClientAddress },
		func(was, is config.Replica) bool { return was.PeerAddress == is.PeerAddress },
		func(was, is config.Replica) bool { return was.PeerAddress == "" && was.ID == is.ID }, // not from a file
	} {
		for i, r := range members {
			at := slices.IndexFunc(old, func(e entry) bool { return same(e.Replica, r) })
			if at >= 0 && traced[i].own == "" {
				traced[i] = old[at]
				old = slices.Delete(old, at, at+1)
			}
		}
	}
	return traced
}

// lookup finds a member by its key, or by its announced address if the key is from another epoch.
func (b *Book) lookup(key ed25519.PublicKey, address string) entry {
	if b != nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		at := b.index(key)
		if at < 0 {
			at = slices.IndexFunc(b.entries, func(e entry) bool { return e.ClientAddress == address })
		}
		if at >= 0 {
			return b.entries[at]
		}
	}
	return entry{Replica: config.Replica{ClientAddress: address}, own: address}
}

func (b *Book) index(key ed25519.PublicKey) int {
	return slices.IndexFunc(b.entries, func(e entry) bool { return e.PublicKey.Equal(key) })
}

// Candidates returns one or two addresses to try for a member, in order. The given one is always among them.
func (b *Book) Candidates(key ed25519.PublicKey, address string) []string {
	e := b.lookup(key, address)
	if address == e.own {
		address = e.ClientAddress
	}
	switch {
	case e.hasOwn():
		return []string{e.own, address}
	case e.state == former:
		return []string{address, e.own}
	}
	return []string{address}
}

// authenticated records that a member has proved its key at an address. Failures are never recorded, so an outage
// changes nothing.
func (b *Book) authenticated(key ed25519.PublicKey, address string) (switched bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	at := b.index(key)
	if at < 0 {
		return false
	}
	e := &b.entries[at]
	switch e.atAnnounced = address == e.ClientAddress; {
	case e.state == former && e.atAnnounced:
		e.own, e.state = address, direct
	case e.state == former && address == e.own:
		e.state = displaced
		return true
	}
	return false
}

// Current returns the address at which a member is most likely to answer.
func (b *Book) Current(key ed25519.PublicKey, address string) string {
	e := b.lookup(key, address)
	if e.hasOwn() && !e.atAnnounced {
		return e.own
	}
	return e.ClientAddress
}

// Reachable returns c with the Current addresses, for code that dials without the book. It returns c itself if no
// address differs.
func (b *Book) Reachable(c *config.Cluster) *config.Cluster {
	return withAddresses(c, func(r config.Replica) string { return b.Current(r.PublicKey, r.ClientAddress) })
}

// Announced returns c with the announced addresses, as far as the book knows them.
func (b *Book) Announced(c config.Cluster) config.Cluster {
	return *withAddresses(&c, func(r config.Replica) string {
		return b.lookup(r.PublicKey, r.ClientAddress).ClientAddress
	})
}

// withAddresses replaces client addresses, except where an address would appear twice, which is invalid.
func withAddresses(c *config.Cluster, choose func(config.Replica) string) *config.Cluster {
	if c == nil || !slices.ContainsFunc(c.Replicas, func(r config.Replica) bool { return choose(r) != r.ClientAddress }) {
		return c
	}
	out := *c
	out.Replicas = slices.Clone(c.Replicas)
	for i, r := range c.Replicas {
		out.Replicas[i].ClientAddress = choose(r)
	}
	for again := true; again; {
		uses := map[string]int{}
		for _, r := range out.Replicas {
			uses[address.Same(r.PeerAddress)]++
			uses[address.Same(r.ClientAddress)]++
		}
		again = false
		for i, r := range out.Replicas {
			if given := c.Replicas[i].ClientAddress; r.ClientAddress != given && uses[address.Same(r.ClientAddress)] > 1 {
				out.Replicas[i].ClientAddress, again = given, true
			}
		}
	}
	return &out
}
