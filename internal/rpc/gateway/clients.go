package gateway

import (
	"fmt"
	"slices"
	"sync"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sys/quota"
)

// clients is the sessions by client.
type clients struct {
	mu      sync.Mutex
	most    int // sessions in all
	each    int // sessions of one client that are not selective
	count   int
	refused uint64 // sessions rejected or displaced at a limit
	closed  bool
	byOwner map[wire.ClientID][]*session // the oldest first
}

func (c *clients) init(most, each int) {
	c.most, c.each, c.byOwner = most, each, map[wire.ClientID][]*session{}
}

// add notes a session. Perhaps another has to give way: the client's oldest if it has as many as it may. If all places
// are taken, one that may only read gives way to one that may write, and never the other way round: where anybody may
// read, keys cost nothing. Among equals it is one of the party that has most, or else the oldest of the client that has
// most, provided that it keeps more than the newcomer has. Otherwise the newcomer is rejected.
func (c *clients) add(s *session) (gone *session, j *clientwire.Reject) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var own []*session
	if !s.selective() {
		own = slices.DeleteFunc(slices.Clone(c.byOwner[s.client]), (*session).selective)
	}
	switch {
	case c.closed:
		return nil, &clientwire.Reject{Code: clientwire.Stopping, Version: clientwire.Version, Text: "the replica is stopping"}
	case len(own) >= c.each:
		gone = own[0]
		c.refused++
	case c.count >= c.most:
		c.refused++
		if s.writes {
			gone = c.reader()
		}
		if gone == nil {
			gone = c.crowd(s)
		}
		if gone == nil {
			return nil, &clientwire.Reject{Code: clientwire.TooMany, Version: clientwire.Version,
				Text: fmt.Sprintf("all %d client connections of this replica are in use: close some, or raise client_conns",
					c.most)}
		}
	}
	if gone != nil {
		c.drop(gone)
	}
	c.byOwner[s.client] = append(c.byOwner[s.client], s)
	c.count++
	return gone, nil
}

// crowd is the session that gives way to s, of those that have the same right to write; nil if none does.
func (c *clients) crowd(s *session) *session {
	var equals []*session
	for _, all := range c.byOwner {
		if all[0].writes == s.writes {
			equals = append(equals, all...)
		}
	}
	parties, keys := make([]quota.Party, len(equals)), make([]wire.ClientID, len(equals))
	for i, other := range equals {
		parties[i], keys[i] = other.party, other.client
	}
	at := quota.Victim(parties, s.party)
	if at < 0 {
		at = quota.Victim(keys, s.client)
	}
	if at < 0 {
		return nil
	}
	return equals[at]
}

// reader is a session of a key that may only read; nil if there is none.
func (c *clients) reader() *session {
	for _, all := range c.byOwner {
		if !all[0].writes {
			return all[0]
		}
	}
	return nil
}

func (c *clients) drop(s *session) {
	own := c.byOwner[s.client]
	i := slices.Index(own, s)
	if i < 0 {
		return
	}
	c.count--
	if len(own) == 1 {
		delete(c.byOwner, s.client)
		return
	}
	c.byOwner[s.client] = slices.Delete(own, i, i+1)
}

// remove forgets a session that has ended.
func (c *clients) remove(s *session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.drop(s)
}

func (c *clients) len() (sessions, owners int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.count, len(c.byOwner)
}

// close lets nobody in any more and returns who is there.
func (c *clients) close() []*session {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	return c.all()
}

// all is every session.
func (c *clients) all() (all []*session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, own := range c.byOwner {
		all = append(all, own...)
	}
	return all
}
