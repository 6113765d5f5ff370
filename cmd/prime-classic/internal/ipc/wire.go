// Package ipc implements the local protocol between the C daemon and its application: the datagrams, the RSA key
// files and the two Unix sockets. Integers have 32 bits, in the machine's byte order.
package ipc

import (
	"bytes"
	"crypto"
	"crypto/rsa"
	"crypto/sha1"
	"encoding/binary"
	"errors"
	"fmt"
)

// Offsets in the header that starts every datagram, and the content of every signal.
const (
	signatureSize   = 128
	senderAt        = 136
	lengthAt        = 140 // of the bytes after the header
	typeAt          = 144
	incarnationAt   = 148
	configurationAt = 156 // only in V4
)

// Datagram types.
const (
	typeUpdate        = 46
	typeDelivery      = 47
	typeConfiguration = 48
)

const (
	// ContentSize is UPDATE_SIZE of the C implementation.
	ContentSize = 300
	// MaxDatagram is larger than any valid datagram, so a buffer of this size detects oversized ones.
	MaxDatagram = 512

	updateFields   = 16 // sender, IPv4 address, port and padding, sequence number
	deliveryFields = 32 // sender, incarnation, sequence number, ordinal, index, total, 8 unused bytes
)

var native = binary.NativeEndian

// Layout is a version of the protocol. Its value is the size of the header.
type Layout int

// The supported layouts.
const (
	V3 Layout = 156 // Prime 3.1 to 3.3
	V4 Layout = 160 // Prime 4.0 and 4.1
)

// Signal is the type of an event that comes from the daemon instead of a client.
type Signal uint32

// The signals.
const (
	NoOp Signal = 101 + iota
	Transfer
	Reset
	reconfigured
)

// Event is a client's update or a signal.
type Event struct {
	Sender, Incarnation, Seq uint32
	Content                  [ContentSize]byte
}

// Number orders the updates of one sender.
func (e Event) Number() uint64 { return uint64(e.Incarnation)<<32 | uint64(e.Seq) }

// From returns the event that carries the signal for a replica.
func (s Signal) From(replica int) Event {
	e := Event{Sender: uint32(replica)}
	native.PutUint32(e.Content[senderAt:], e.Sender)
	native.PutUint32(e.Content[typeAt:], uint32(s))
	return e
}

// Signal returns the signal that an application would see in the event's content, or 0.
func (e Event) Signal() Signal {
	if s := Signal(native.Uint32(e.Content[typeAt:])); s >= NoOp && s <= reconfigured {
		return s
	}
	return 0
}

// Position is the place of an event in the order. All fields count from 1.
type Position struct{ Ordinal, Index, Total uint32 }

// Delivery is a datagram from the daemon to its application.
type Delivery struct {
	Daemon, Started uint32 // the daemon's ID and incarnation
	Position
	Event
}

// ErrSignature means that a well-formed update is not signed with its sender's key.
var ErrSignature = errors.New("invalid signature")

// encode returns a datagram whose header is followed by the fields and the content.
func (l Layout) encode(kind, sender, incarnation uint32, content []byte, fields ...uint32) []byte {
	b := make([]byte, l, MaxDatagram)
	for _, field := range fields {
		b = native.AppendUint32(b, field)
	}
	b = append(b, content...)
	native.PutUint32(b[senderAt:], sender)
	native.PutUint32(b[lengthAt:], uint32(len(b)-int(l)))
	native.PutUint32(b[typeAt:], kind)
	native.PutUint32(b[incarnationAt:], incarnation)
	return b
}

// check validates the header of a datagram that must have this type, and this many bytes after the header.
func (l Layout) check(b []byte, kind uint32, length int) error {
	switch {
	case len(b) >= int(V4) && native.Uint32(b[typeAt:]) == typeConfiguration:
		return errors.New("messages of the configuration manager are not supported")
	case len(b) != int(l)+length:
		return fmt.Errorf("the datagram has %d bytes instead of %d; check --protocol, and that UPDATE_SIZE is %d",
			len(b), int(l)+length, ContentSize)
	case native.Uint32(b[typeAt:]) != kind || native.Uint32(b[lengthAt:]) != uint32(length):
		return fmt.Errorf("the header has type %d and length %d instead of %d and %d",
			native.Uint32(b[typeAt:]), native.Uint32(b[lengthAt:]), kind, length)
	case l == V4 && native.Uint32(b[configurationAt:]) != 0:
		return errors.New("the configuration number is not 0; the configuration manager is not supported")
	}
	return nil
}

// EncodeUpdate returns a signed update. It omits the client's address and port, which no daemon uses.
func (l Layout) EncodeUpdate(e Event, key *rsa.PrivateKey) ([]byte, error) {
	b := l.encode(typeUpdate, e.Sender, e.Incarnation, e.Content[:], e.Sender, 0, 0, e.Seq)
	sum := sha1.Sum(b[signatureSize:])
	signature, err := rsa.SignPKCS1v15(nil, key, crypto.SHA1, sum[:])
	copy(b[:signatureSize], signature)
	return b, err
}

// PeekUpdate returns the unverified sender and Number of a datagram that has the size of an update in any layout.
func PeekUpdate(b []byte) (sender uint32, number uint64, ok bool) {
	l := Layout(len(b) - updateFields - ContentSize)
	if l != V3 && l != V4 {
		return 0, 0, false
	}
	e := l.update(b)
	return e.Sender, e.Number(), e.Sender <= MaxSender
}

func (l Layout) update(b []byte) Event {
	return Event{Sender: native.Uint32(b[senderAt:]), Incarnation: native.Uint32(b[incarnationAt:]),
		Seq: native.Uint32(b[l+updateFields-4:]), Content: [ContentSize]byte(b[l+updateFields:])}
}

// Short reports whether an update's header announces less than ContentSize bytes of content.
func (l Layout) Short(b []byte) bool {
	if len(b) < int(l) {
		return false
	}
	length := native.Uint32(b[lengthAt:])
	return length >= updateFields && length < updateFields+ContentSize
}

// Pad extends a short update with zeros to the usual size. It returns any other datagram unchanged.
func (l Layout) Pad(b []byte) []byte {
	if !l.Short(b) || len(b) != int(l)+int(native.Uint32(b[lengthAt:])) {
		return b
	}
	return append(b, make([]byte, int(l)+updateFields+ContentSize-len(b))...)
}

// ParseUpdate checks the form and the signature of an update. A short one must have been padded.
func (l Layout) ParseUpdate(padded []byte, keys Keys) (Event, error) {
	b, length := padded, updateFields+ContentSize
	if l.Short(b) && len(b) == int(l)+length {
		length = int(native.Uint32(b[lengthAt:]))
		if b = b[:int(l)+length]; len(bytes.TrimRight(padded, "\x00")) > len(b) {
			return Event{}, errors.New("the update has unsigned bytes beyond the length in its header")
		}
	}
	if err := l.check(b, typeUpdate, length); err != nil {
		return Event{}, err
	}
	sender := native.Uint32(b[senderAt:])
	key, sum := keys[sender], sha1.Sum(b[signatureSize:])
	if key == nil || rsa.VerifyPKCS1v15(key, crypto.SHA1, sum[:], b[:signatureSize]) != nil {
		return Event{}, fmt.Errorf("%w of sender %d; give all machines the same public keys", ErrSignature, sender)
	}
	return l.update(padded), nil
}

// EncodeDelivery returns the datagram of a delivery. Deliveries are not signed.
func (l Layout) EncodeDelivery(d Delivery) []byte {
	return l.encode(typeDelivery, d.Daemon, d.Started, d.Content[:],
		d.Sender, d.Incarnation, d.Seq, d.Ordinal, d.Index, d.Total, 0, 0)
}

// ParseDelivery is the inverse of EncodeDelivery.
func (l Layout) ParseDelivery(b []byte) (Delivery, error) {
	if err := l.check(b, typeDelivery, deliveryFields+ContentSize); err != nil {
		return Delivery{}, err
	}
	field := func(i int) uint32 { return native.Uint32(b[int(l)+4*i:]) }
	return Delivery{Daemon: native.Uint32(b[senderAt:]), Started: native.Uint32(b[incarnationAt:]),
		Event:    Event{field(0), field(1), field(2), [ContentSize]byte(b[l+deliveryFields:])},
		Position: Position{field(3), field(4), field(5)}}, nil
}
