package bridge

import (
	"encoding/binary"
	"math/bits"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
)

// Everything in this file must give the same result on all replicas, and in all releases.

const (
	// A replica may make requestBurst requests at once, and then one per requestInterval of ordered time.
	requestBurst    = 3
	requestInterval = 10 * time.Second

	// A faulty replica can make valid updates by itself: it can repeat old ones, or sign with its server key. These
	// are limited likewise, so that it cannot overload the applications until they lose their state.
	ownBurst    = 1024
	ownInterval = 10 * time.Millisecond

	// From ordinal packedFrom on, each ordinal has packedEvents events, so that 32 bits never wrap.
	packedFrom   = 1 << 31
	packedEvents = 1 << 20

	stateVersion = 1
)

// kind is the type of a note. need, ask and probe are requests.
type kind uint8

const (
	filler  kind = iota // is never accepted, and so yields a no-op
	hello               // ends the origin's replay; Value is the fingerprint of its keys
	need                // the origin's application has no state; in all requests, Value is state.Resets
	ask                 // the origin's application wants a transfer, but does not count towards a reset
	probe               // the origin wants to know which applications have the state
	confirm             // the origin's application has the state, and has read the request of replica Value
)

// note is a message between daemons, which is ordered like an update. Its author is the record's origin, because the
// cluster admits no clients.
type note struct {
	Kind         kind
	Nonce, Value uint64
}

func (n note) encode() []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64([]byte{byte(n.Kind)}, n.Nonce), n.Value)
}

func parseNote(payload []byte) (n note, ok bool) {
	if len(payload) != binary.Size(n) {
		return n, false
	}
	_, err := binary.Decode(payload, binary.LittleEndian, &n)
	return n, err == nil && n.Nonce != 0
}

// set is a set of replica IDs.
type set uint32

func (s *set) add(id int) (size int) {
	*s |= 1 << id
	return bits.OnesCount32(uint32(*s))
}

// budget limits a rate. It is the ordered time at which a full burst is allowed again.
type budget int64

func (b *budget) take(now, burst int64, interval time.Duration) bool {
	if int64(*b)-now > (burst-1)*int64(interval) {
		return false
	}
	*b = max(*b, budget(now)) + budget(interval)
	return true
}

// member is the replicated state about one replica.
type member struct {
	Fingerprint uint64 // from its last hello
	Last        uint64 // nonce of its last accepted request
	Waiting     uint64 // nonce of its need, until f+1 others have confirmed it
	Confirmed   set

	Requests, Own budget
	Newest        [ipc.MaxSender + 1]uint64 // the highest update number that it has introduced, by sender
}

// state is the replicated state. The application's own state is not part of it, and key files do not affect it.
type state struct {
	Version  uint8
	Resets   uint64
	Position ipc.Position               // of the last event; zero after a system reset
	Members  [ipc.MaxServers + 1]member // by ID
}

// advance moves to the position of the event for r.
func (s *state) advance(r app.Record) {
	p := &s.Position
	switch {
	case p.Index < p.Total:
		p.Index++
	case p.Ordinal+1 < packedFrom:
		*p = ipc.Position{Ordinal: p.Ordinal + 1, Index: 1, Total: r.Total}
	default:
		*p = ipc.Position{Ordinal: p.Ordinal + 1, Index: 1, Total: packedEvents}
	}
}

// apply executes a note, and reports whether it was accepted.
func (s *state) apply(n note, origin int, now int64, f int) bool {
	m := &s.Members[origin]
	switch n.Kind {
	case hello:
		m.Fingerprint = n.Value
	case need, ask, probe:
		if n.Nonce == m.Last || n.Value != s.Resets || !m.Requests.take(now, requestBurst, requestInterval) {
			return false
		}
		m.Last = n.Nonce
		if n.Kind == need {
			m.Waiting, m.Confirmed = n.Nonce, 0
		}
	case confirm:
		if n.Value > ipc.MaxServers || int(n.Value) == origin {
			return false
		}
		if target := &s.Members[n.Value]; target.Waiting == n.Nonce && target.Confirmed.add(origin) > f {
			target.Waiting = 0
		}
	default:
		return false
	}
	return true
}

// admit reports whether a record looks like an update, and is within its origin's limits. It checks no signature: an
// origin that forges a high number only restricts itself.
func (s *state) admit(r app.Record, servers int) bool {
	sender, number, ok := ipc.PeekUpdate(r.Payload)
	if !ok {
		return false
	}
	m := &s.Members[r.Origin]
	if int(sender) > servers && number > m.Newest[sender] {
		m.Newest[sender] = number
		return true
	}
	return m.Own.take(r.Time, ownBurst, ownInterval)
}

// clearNewest lets senders continue at lower numbers, as they may with a new key. Version 0 never calls it.
func (s *state) clearNewest() {
	for id := range s.Members {
		clear(s.Members[id].Newest[:])
	}
}

// resetIfLost starts a new order if a quorum of applications has no state, and reports whether it did.
func (s *state) resetIfLost(quorum int) bool {
	waiting := 0
	for id := range s.Members {
		if s.Members[id].Waiting != 0 {
			waiting++
		}
	}
	if waiting < quorum {
		return false
	}
	s.Position, s.Resets = ipc.Position{}, s.Resets+1
	for id := range s.Members {
		s.Members[id].Waiting = 0
	}
	return true
}
