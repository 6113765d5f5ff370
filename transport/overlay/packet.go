package overlay

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"

	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/frame"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/transport"
)

// What replicas send each other in packets. A packet may be for several: what they all get stands in it once,
// and each has a row with what is for it alone and a proof of who sent it.
const (
	packetControl   = 2 // a report, before feature.SequencedReports
	packetSequenced = 3 // a report with a sequence number, from feature.SequencedReports on
	packetEncrypted = 4 // frames in envelopes
)

// reportKind is the kind of the reports of a protocol version. No other is sent or accepted.
func reportKind(rules int) byte {
	if feature.SequencedReports.In(rules) {
		return packetSequenced
	}
	return packetControl
}

// tagSize is the size of a proof.
const tagSize = 16

// errPacket is a packet that is not what it claims to be. Nobody can say whose fault that is.
var errPacket = errors.New("overlay: the packet failed authentication")

// secret is what two replicas share and nobody else knows.
type secret [32]byte

// tag proves that a row and what stands for all was sent by one of the two who have the secret, to the other.
func (s *secret) tag(from, to group.ID, row []byte, common [sha256.Size]byte) []byte {
	mac := hmac.New(sha256.New, s[:])
	mac.Write([]byte{byte(from), byte(to)})
	mac.Write(row)
	mac.Write(common[:])
	return mac.Sum(nil)[:tagSize]
}

// header is what all kinds begin with: of which life the sender is, and how many rows there are.
type header struct {
	kind  byte
	class transport.Class
	life  uint64
	rows  int
}

const headerSize = 1 + 1 + 8 + 1

func (h header) hasFrames() bool { return h.kind == packetEncrypted }

func (h header) append(b []byte) []byte {
	b = append(b, h.kind, byte(h.class))
	b = binary.LittleEndian.AppendUint64(b, h.life)
	return append(b, byte(h.rows))
}

// parcel is the row of a packet with frames: for whom, in which of that one's lives, and the number of the first
// frame.
type parcel struct {
	to     group.ID
	life   uint64
	number uint64
}

const parcelSize = 1 + 8 + 8

func (p parcel) append(b []byte) []byte {
	b = append(b, byte(p.to))
	b = binary.LittleEndian.AppendUint64(b, p.life)
	return binary.LittleEndian.AppendUint64(b, p.number)
}

// report is how far one class is: how many frames have been sent; how far the sender's have come here, how many
// of them, and how many bytes still wait for this replica's protocol.
type report struct{ sent, highest, arrived, held uint64 }

// control is the row of a packet without frames.
type control struct {
	to      group.ID
	life    uint64 // of the receiver; 0 if it is not known
	ask     uint64 // to be answered
	answer  uint64 // to what the receiver asked last; 0: it has not
	reports [wire.Classes]report
	number  uint64 // from 1 in each run of the sender; only packetSequenced has it
}

const controlSize = 1 + 8 + 8 + 8 + wire.Classes*4*8

func (c *control) append(b []byte, kind byte) []byte {
	b = append(b, byte(c.to))
	for _, v := range [...]uint64{c.life, c.ask, c.answer} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	for _, r := range c.reports {
		for _, v := range [...]uint64{r.sent, r.highest, r.arrived, r.held} {
			b = binary.LittleEndian.AppendUint64(b, v)
		}
	}
	if kind == packetSequenced {
		b = binary.LittleEndian.AppendUint64(b, c.number)
	}
	return b
}

// control decodes the row of a report.
func (p *sealed) control() control {
	c := control{life: p.row.U64(), ask: p.row.U64(), answer: p.row.U64()}
	for i := range c.reports {
		c.reports[i] = report{p.row.U64(), p.row.U64(), p.row.U64(), p.row.U64()}
	}
	if p.kind == packetSequenced {
		c.number = p.row.U64()
	}
	return c
}

// common is the hash of what stands in a packet for all.
func common(h header, frames []byte) [sha256.Size]byte {
	sum := sha256.New()
	sum.Write(h.append(nil))
	sum.Write(frames)
	return [sha256.Size]byte(sum.Sum(nil))
}

// sealed is a packet taken apart: the row for this replica, which prove checks, and the frames.
type sealed struct {
	header
	row    frame.Cursor // behind the receiver's id
	frames []byte
	proven []byte // the row, whole
	tag    []byte
}

// prove reports whether a replica has sent a packet to this one.
func (p *sealed) prove(s *secret, from, self group.ID) bool {
	return hmac.Equal(p.tag, s.tag(from, self, p.proven, common(p.header, p.frames)))
}

// find finds the row for a replica.
func find(self group.ID, b []byte) (p sealed, err error) {
	c := frame.Read(b)
	p.header = header{kind: c.U8(), class: transport.Class(c.U8()), life: c.U64(), rows: int(c.U8())}
	size := 0
	switch p.kind {
	case packetEncrypted:
		size = parcelSize
	case packetControl:
		size = controlSize
	case packetSequenced:
		size = controlSize + 8
	}
	if size == 0 || p.class > transport.Bulk || p.hasFrames() && p.class < transport.Timely {
		return p, errPacket
	}
	rows := c.Bytes(p.rows * (size + tagSize))
	p.frames = c.Rest()
	if c.Short() {
		return p, errPacket
	}
	for ; len(rows) > 0; rows = rows[size+tagSize:] {
		if group.ID(rows[0]) != self {
			continue
		}
		p.proven, p.tag = rows[:size], rows[size:size+tagSize]
		p.row = frame.Read(p.proven[1:])
		return p, nil
	}
	return p, errPacket
}

// appendFrames appends frames, each with its length.
func appendFrames(b []byte, frames [][]byte) []byte {
	for _, f := range frames {
		b = append(binary.LittleEndian.AppendUint32(b, uint32(len(f))), f...)
	}
	return b
}

// split is the inverse of appendFrames.
func split(b []byte) (frames [][]byte, err error) {
	c := frame.Read(b)
	for c.Len() > 0 {
		frame := c.Bytes(int(c.U32()))
		if len(frame) == 0 {
			return nil, errPacket
		}
		frames = append(frames, frame)
	}
	return frames, nil
}
