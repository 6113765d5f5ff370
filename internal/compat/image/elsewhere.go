package image

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/primebft/prime/internal/proto/wire"
)

// Place is where a message lies in a log: so many bytes of a record, from one of them on.
type Place struct {
	Record     uint64
	At, Length int
}

// named stands before the place of a message that an image names and does not have, where others have their length.
const named = 1

// Refer lets the image name messages instead of having them. find says of each whether it can be found elsewhere, and
// where.
func (i *Image) Refer(find func(*wire.Envelope) (Place, bool)) {
	for k, e := range i.envelopes {
		at, ok := find(e)
		if !ok {
			continue
		}
		if i.places == nil {
			i.places = make([]Place, len(i.envelopes))
		}
		i.places[k] = at
		i.bytes -= at.Length
	}
}

// append appends what stands for the message.
func (p Place) append(b []byte) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(b, named), p.Record)
	return binary.AppendUvarint(binary.AppendUvarint(b, uint64(p.At)), uint64(p.Length))
}

// Read gives the records of a log from one on to each, in order, until that wants no more.
type Read func(from uint64, each func(number uint64, data []byte) (more bool)) error

// gap is where an image names a message: from one of its bytes to another.
type gap struct {
	Place
	from, to int
}

// Whole is an image with the messages that it names, which have at most so many bytes.
func Whole(b []byte, most int64, read Read) ([]byte, error) {
	gaps, err := gapsOf(b, most)
	if err != nil || len(gaps) == 0 {
		return b, err
	}
	size := len(b)
	for _, g := range gaps {
		size += g.Length
	}
	whole, done := make([]byte, 0, size), 0
	for i := range gaps { // from now on they are gaps in the whole image
		g := &gaps[i]
		whole = binary.AppendUvarint(append(whole, b[done:g.from]...), uint64(g.Length)*2)
		done, g.from, g.to = g.to, len(whole), len(whole)+g.Length
		whole = whole[:g.to]
	}
	return append(whole, b[done:]...), fill(whole, gaps, read)
}

// gapsOf is where an image names messages, in order.
func gapsOf(b []byte, most int64) (gaps []gap, err error) {
	r := &reader{b: b}
	r.bytes(len(Image{}.fingerprint))
	for range r.count(1) {
		from := len(b) - len(r.b)
		if n := r.number(); n != named {
			r.bytes(n / 2)
			continue
		}
		p := Place{Record: uint64(r.number()), At: r.number(), Length: r.number()}
		if most -= int64(p.Length); most < 0 || p.Length == 0 {
			return nil, errBad
		}
		gaps = append(gaps, gap{p, from, len(b) - len(r.b)})
	}
	return gaps, r.err
}

// fill copies messages from the log into their gaps.
func fill(whole []byte, gaps []gap, read Read) error {
	slices.SortFunc(gaps, func(a, b gap) int { return cmp.Compare(a.Record, b.Record) })
	err := read(gaps[0].Record, func(number uint64, data []byte) bool {
		for len(gaps) > 0 && gaps[0].Record == number {
			g := gaps[0]
			if g.Length > len(data) || g.At > len(data)-g.Length {
				return false
			}
			copy(whole[g.from:g.to], data[g.At:])
			gaps = gaps[1:]
		}
		return len(gaps) > 0
	})
	if err == nil && len(gaps) > 0 {
		err = errBad
	}
	return err
}
