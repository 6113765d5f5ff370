// Package seal turns the bodies of datagrams into packets that only the two ends of a link can make and read, and that count
// once: AES-128-GCM with a counter for a nonce, one key for each lane and direction, all derived from a secret that a TLS
// connection exports (RFC 8446 section 7.5), so that there is no second handshake.
//
// A packet is a header of 9 bytes in the clear, which the tag covers, the sealed body, and the tag of 16:
//
//	0   from the highest bit on: version, 2, three bits; class less one, two; lane of the class, one: 1 for what yields to the rest
//	    of it; key phase, two
//	1   session, little-endian: whose keys these are
//	5   the low 32 bits of the counter, little-endian; counters begin at 1
//
// The rest of the counter is what brings it nearest to the highest that was opened; the nonce has all of it. After 2^22
// packets or an hour a sender moves on to the next key, which is derived from the last one and cannot be turned back
// into it; the key phase says so. The receiver keeps the last key for ten seconds. The usage limits are those of
// RFC 9001, 6.6: a key seals at most 2^23 packets, and a session opens nothing after 2^52 failed attempts.
//
// A sender does not move on before its peer is known to have the key in use (RFC 9001, 6.1, has the same rule), so the two are never
// more than one key apart, however long nothing gets through.
package seal

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"time"

	"github.com/primebft/prime/internal/net/antireplay"
	"github.com/primebft/prime/internal/net/datagram"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
)

// Sizes, bytes.
const (
	HeaderSize = 9
	TagSize    = 16
	Overhead   = HeaderSize + TagSize
	SecretSize = 32
)

const version = 2

// phaseMask is what a packet says of its key phase.
const phaseMask = 3

// replayWindow is how far behind the highest counter a packet may be, in packets.
const replayWindow = 4096

// Usage limits of AES-128-GCM (RFC 9001, 6.6).
const (
	confidentialityLimit = 1 << 23 // packets sealed with one key
	integrityLimit       = 1 << 52 // failed attempts to open a packet, over all keys of a session
)

// When a key is done, and how long the one before is still accepted.
const (
	phasePackets = confidentialityLimit / 2
	phaseTime    = time.Hour
	overlap      = 10 * time.Second
)

// Why a packet is not opened.
var (
	ErrMalformed = errors.New("seal: not a packet of this protocol")
	ErrReplayed  = errors.New("seal: replayed packet, or one too old to check")
	ErrForged    = errors.New("seal: packet failed authentication")
)

// Lane is what has keys of its own: a class, or the part of it that yields to the rest.
type Lane struct {
	Class  wire.Class
	Yields bool
}

// Header is what a packet says in the clear.
type Header struct {
	Lane
	Session uint32
}

// mark is the byte of a packet that says whether its lane yields.
func (l Lane) mark() byte {
	if l.Yields {
		return 1
	}
	return 0
}

// Parse reads a header.
func Parse(packet []byte) (Header, error) {
	if len(packet) <= Overhead || packet[0]>>5 != version {
		return Header{}, ErrMalformed
	}
	lane := Lane{Class: wire.Class(packet[0]>>3&3) + wire.Timely, Yields: packet[0]>>2&1 == 1}
	return Header{lane, binary.LittleEndian.Uint32(packet[1:])}, nil
}

// keys are those of one direction in one phase.
type keys struct {
	phase  uint64
	secret []byte
	aead   cipher.AEAD
	salt   [12]byte
	iv     [12]byte // of the packet in hand
}

// expand derives what a name stands for.
func expand(secret []byte, name string, size int) []byte {
	b, err := hkdf.Expand(sha256.New, secret, "prime datagram v2 "+name, size)
	if err != nil {
		panic(err) // the sizes are right
	}
	return b
}

func newKeys(phase uint64, secret []byte) keys {
	block, err := aes.NewCipher(expand(secret, "key", 16))
	if err != nil {
		panic(err) // the size is right
	}
	aead, err := cipher.NewGCM(block)
	if err != nil {
		panic(err)
	}
	return keys{phase: phase, secret: secret, aead: aead, salt: [12]byte(expand(secret, "salt", 12))}
}

// after are the keys so many phases later.
func (k *keys) after(phases uint64) keys {
	secret := k.secret
	for range phases {
		secret = expand(secret, "next", SecretSize)
	}
	return newKeys(k.phase+phases, secret)
}

func (k *keys) nonce(counter uint64) []byte {
	k.iv = k.salt
	for i := range 8 {
		k.iv[4+i] ^= byte(counter >> (8 * i))
	}
	return k.iv[:]
}

// direction derives the secret of one direction of a lane, and the number of its session.
func direction(exported []byte, l Lane, from, to int) (secret []byte, session uint32) {
	secret = expand(exported, string([]byte{byte(l.Class), l.mark(), byte(from), byte(to)}), SecretSize)
	return secret, binary.LittleEndian.Uint32(expand(secret, "session", 4))
}

// New returns the two halves of a link of self with peer: both ends get matching ones from the same exported secret.
func New(now clock.Instant, exported []byte, l Lane, self, peer int) (*Sealer, *Opener) {
	out, session := direction(exported, l, self, peer)
	s := &Sealer{keys: newKeys(0, out), lane: l, session: session, since: now}
	in, session := direction(exported, l, peer, self)
	o := &Opener{current: newKeys(0, in), session: session, seen: antireplay.New(replayWindow)}
	o.following = o.current.after(1)
	return s, o
}

// Sealer makes packets. It is not safe for concurrent use.
type Sealer struct {
	keys    keys
	lane    Lane
	session uint32
	counter uint64
	first   uint64        // counter with which this phase began
	since   clock.Instant // when it began
	arrived clock.Instant // when the newest packet left that the peer is known to have opened
}

// Arrived says that the peer has opened a packet that was sealed at an instant.
func (s *Sealer) Arrived(at clock.Instant) { s.arrived = max(s.arrived, at) }

// Seal appends the packet of a body to dst. Body and dst must not overlap. It appends nothing while the key has
// reached its limit and the peer is not known to have it: the caller treats the packet as lost.
func (s *Sealer) Seal(now clock.Instant, dst, body []byte) []byte {
	if s.arrived > s.since && (s.counter-s.first >= phasePackets || now.Sub(s.since) >= phaseTime) {
		s.keys = s.keys.after(1)
		s.first, s.since = s.counter, now
	}
	if s.counter-s.first >= confidentialityLimit {
		return dst
	}
	s.counter++
	start := len(dst)
	dst = append(dst, version<<5|byte(s.lane.Class-wire.Timely)<<3|s.lane.mark()<<2|byte(s.keys.phase&phaseMask))
	dst = binary.LittleEndian.AppendUint32(dst, s.session)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(s.counter))
	return s.keys.aead.Seal(dst, s.keys.nonce(s.counter), body, dst[start:])
}

// Opener opens packets. It is not safe for concurrent use.
type Opener struct {
	session   uint32
	current   keys
	following keys
	last      keys              // of the phase before
	until     clock.Instant     // when last is no longer accepted
	seen      antireplay.Window // counters
	failed    uint64            // attempts to open a packet
}

// Session is the number in the packets that this opens.
func (o *Opener) Session() uint32 { return o.session }

// Open appends the body of a packet, whose header Parse has accepted, to dst, which must not overlap it. A packet that
// is not genuine is only counted.
func (o *Opener) Open(now clock.Instant, dst, packet []byte) ([]byte, error) {
	counter := datagram.Nearest(o.seen.Highest()+1, binary.LittleEndian.Uint32(packet[5:]))
	if counter == 0 || o.seen.Seen(counter) {
		return dst, ErrReplayed
	}
	mark := uint64(packet[0] & phaseMask)
	if k := o.near(now, mark); k != nil && o.failed < integrityLimit {
		if body, err := k.aead.Open(dst, k.nonce(counter), packet[HeaderSize:], packet[:HeaderSize]); err == nil {
			o.seen.Add(counter)
			o.follow(now, k)
			return body, nil
		}
		o.failed++
	}
	return dst, ErrForged
}

// near are the keys with a mark that a sender uses who has been heard lately; nil if there are none.
func (o *Opener) near(now clock.Instant, mark uint64) *keys {
	switch mark {
	case o.current.phase & phaseMask:
		return &o.current
	case o.following.phase & phaseMask:
		return &o.following
	case o.last.phase & phaseMask:
		if now < o.until {
			return &o.last
		}
	}
	return nil
}

// follow goes on to the phase of a sender that was heard.
func (o *Opener) follow(now clock.Instant, k *keys) {
	if k.phase <= o.current.phase {
		return
	}
	o.last, o.until = o.current, now.Add(overlap)
	o.current = *k
	o.following = o.current.after(1)
}
