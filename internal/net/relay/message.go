package relay

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"time"

	"github.com/primebft/prime/internal/net/fairqueue"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/proto/frame"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// What neighbours send each other. All but kindStatuses goes further than one link, and is signed.
const (
	kindMessage  = 1 // that is worth something for a while; it comes inside a frame of kindAged
	kindSegment  = 2 // a message to be kept until it has arrived
	kindStatuses = 3 // how far the neighbour is with segments
	kindAck      = 4 // how far a destination is with them
	kindPresence = 5 // what a node says of itself
	kindAged     = 6 // how long a message waited at the neighbour, in milliseconds, and the message
	kindLinks    = 7 // what a node says of its links (topology.LinkState)
)

// errBroken is a frame that no correct node sends.
var errBroken = errors.New("relay: invalid frame")

// domain is what signatures of this package begin with.
const domain = "prime-overlay-v1\x00"

// agedSize is what precedes a message in a frame of kindAged.
const agedSize = 1 + 2

// message is something from replicas to replicas. The source's node signs all of it.
type message struct {
	kind     byte
	node     int // that the source is attached to
	epoch    uint64
	number   uint64
	from     group.ID
	to       group.Set
	class    wire.Class
	priority int
	life     time.Duration // in whole milliseconds
	dest     int           // of a segment: the node that it is for
	dests    uint64        // and that node's epoch
	way      topology.Mask
	payload  []byte
	raw      []byte // as it was sent, with the signature
}

// append appends all but the signature.
func (m *message) append(b []byte) []byte {
	b = append(b, m.kind, byte(m.node))
	b = binary.LittleEndian.AppendUint64(b, m.epoch)
	b = binary.LittleEndian.AppendUint64(b, m.number)
	b = append(b, byte(m.from))
	b = binary.LittleEndian.AppendUint64(b, uint64(m.to))
	b = append(b, byte(m.class), byte(m.priority))
	if m.kind == kindSegment {
		b = append(b, byte(m.dest))
		b = binary.LittleEndian.AppendUint64(b, m.dests)
	} else {
		b = binary.LittleEndian.AppendUint16(b, uint16(m.life/time.Millisecond))
	}
	b = binary.LittleEndian.AppendUint16(b, uint16(len(m.way)))
	b = append(b, m.way...)
	return append(b, m.payload...)
}

// parse reads a message. The payload is part of b.
func parse(b []byte) (*message, error) {
	if len(b) < ed25519.SignatureSize {
		return nil, errBroken
	}
	c := frame.Read(b[:len(b)-ed25519.SignatureSize])
	m := &message{kind: c.U8(), node: int(c.U8()), epoch: c.U64(), number: c.U64(), from: group.ID(c.U8()),
		to: group.Set(c.U64()), class: wire.Class(c.U8()), priority: int(c.U8()), raw: b}
	if m.kind == kindSegment {
		m.dest, m.dests = int(c.U8()), c.U64()
	} else {
		m.life = time.Duration(c.U16()) * time.Millisecond
	}
	way, err := topology.ParseMask(c.Bytes(int(c.U16())))
	m.way, m.payload = way, c.Rest()
	switch {
	case err != nil || c.Short() || m.kind != kindMessage && m.kind != kindSegment:
	case m.number == 0 || m.priority >= fairqueue.Priorities:
	case m.class < wire.Timely || m.class > wire.Bulk:
	default:
		return m, nil
	}
	return nil, errBroken
}

// Scheme is how nodes sign. Worlds in virtual time have one that costs less; nobody in them can forge it
// either.
type Scheme interface {
	Sign(key ed25519.PrivateKey, statement []byte) []byte // of ed25519.SignatureSize
	Verify(key ed25519.PublicKey, statement, signature []byte) bool
}

// Ed25519 is the scheme of real nodes.
type Ed25519 struct{}

// Sign signs.
func (Ed25519) Sign(key ed25519.PrivateKey, statement []byte) []byte {
	return ed25519.Sign(key, statement)
}

// Verify verifies.
func (Ed25519) Verify(key ed25519.PublicKey, statement, signature []byte) bool {
	return ed25519.Verify(key, statement, signature)
}

// seal signs what is in b and appends the signature.
func (r *Relay) seal(b []byte) []byte { return append(b, r.o.Scheme.Sign(r.o.Key, r.statement(b))...) }

// genuine reports whether b ends with a node's signature of the rest of it.
func (r *Relay) genuine(node int, b []byte) bool {
	at := len(b) - ed25519.SignatureSize
	return at >= 0 && r.o.Scheme.Verify(r.nodes[node].key, r.statement(b[:at]), b[at:])
}

// statement is what is signed. The first byte of b says what it is, and the network's id keeps it from meaning
// anything elsewhere.
func (r *Relay) statement(b []byte) []byte {
	sum := sha256.Sum256(b)
	return append(append([]byte(domain), r.o.Topology.Network[:]...), sum[:]...)
}

// appendAck appends how far a destination is, but for the signature.
func appendAck(b []byte, a fairqueue.Ack) []byte {
	b = append(b, kindAck, byte(a.Source), byte(a.Dest))
	b = binary.LittleEndian.AppendUint64(b, a.Session.Source)
	b = binary.LittleEndian.AppendUint64(b, a.Session.Dest)
	return binary.LittleEndian.AppendUint64(b, a.UpTo)
}

// parseAck reads one with its signature.
func parseAck(b []byte) (a fairqueue.Ack, err error) {
	c := frame.Read(b)
	c.U8()
	a.Pair = fairqueue.Pair{Source: int(c.U8()), Dest: int(c.U8())}
	a.Session = fairqueue.Session{Source: c.U64(), Dest: c.U64()}
	a.UpTo = c.U64()
	c.Bytes(ed25519.SignatureSize)
	if c.Done() != nil {
		return a, errBroken
	}
	return a, nil
}

// statusSize is what a pair takes in a frame of kindStatuses.
const statusSize = 1 + 1 + 8 + 8 + 8 + 8 + 4

func appendStatus(b []byte, s fairqueue.Status) []byte {
	b = append(b, byte(s.Source), byte(s.Dest))
	for _, v := range [...]uint64{s.Session.Source, s.Session.Dest, s.Has, s.Acked} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return binary.LittleEndian.AppendUint32(b, uint32(s.Room))
}

func takeStatus(c *frame.Cursor) (s fairqueue.Status) {
	s.Pair = fairqueue.Pair{Source: int(c.U8()), Dest: int(c.U8())}
	s.Session = fairqueue.Session{Source: c.U64(), Dest: c.U64()}
	s.Has, s.Acked, s.Room = c.U64(), c.U64(), int(c.U32())
	return s
}

// Presence is what a node tells all others of itself.
type Presence struct {
	Node     int
	Epoch    uint64    // how often it has started
	Life     uint64    // random: two lives that count the same are told apart
	Version  uint64    // of the rest, in this epoch
	Serial   uint32    // of the topology that it has
	Attached group.Set // replicas that it delivers to
}

func (p *Presence) append(b []byte) []byte {
	b = append(b, kindPresence, byte(p.Node))
	b = binary.LittleEndian.AppendUint64(b, p.Epoch)
	b = binary.LittleEndian.AppendUint64(b, p.Life)
	b = binary.LittleEndian.AppendUint64(b, p.Version)
	b = binary.LittleEndian.AppendUint32(b, p.Serial)
	return binary.LittleEndian.AppendUint64(b, uint64(p.Attached))
}

// parsePresence reads one with its signature.
func parsePresence(b []byte) (p Presence, err error) {
	c := frame.Read(b)
	c.U8()
	p = Presence{Node: int(c.U8()), Epoch: c.U64(), Life: c.U64(), Version: c.U64(), Serial: c.U32(),
		Attached: group.Set(c.U64())}
	c.Bytes(ed25519.SignatureSize)
	if c.Done() != nil {
		return p, errBroken
	}
	return p, nil
}
