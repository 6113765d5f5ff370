package wal

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/primebft/prime/internal/compat/image"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/storage"
)

// Image is an image of a core, to be written into its log.
type Image struct {
	Ordinal uint64 // that the core had executed
	From    uint64 // number of the record with the next input; whoever writes the log sets it
	Needs   uint64 // number of the first record that a start with the image reads; likewise
	Back    int64  // how many bytes of the log before the image it may need
	Began   Began
	taken   *image.Image
}

// opening is what an image begins with in the log, as JSON.
type opening struct {
	Began
	Needs uint64 `json:",omitempty"` // Image.Needs, if that is before Image.From
}

// Take takes an image of a core of rules r that has just made a step, whose unsaid messages and undone jobs these are;
// header is what its replica signs with, and said how many messages it has said. It only collects; Parts does the work.
// false: there is none this time, because a core that decides again is in the middle of a view change, whose messages
// have no final form before they are signed. It is an error if the core cannot be held by an image.
func Take(r *rules.Rules, began Began, c rules.Core, header wire.Header, last clock.Instant, unsaid []effect.Send,
	jobs []effect.Job, said uint64) (*Image, bool, error) {
	k := &rules.Kept{Core: c, Last: last, Jobs: jobs}
	for i := range unsaid {
		s := &unsaid[i]
		e := wire.NewEnvelope(header, s.Msg)
		if r.Facts {
			k.Unsaid = append(k.Unsaid, rules.Unsaid{To: s.To, Class: s.Class, Message: e.Unsigned(),
				Behind: said - s.Draft.Number})
			continue
		}
		switch s.Msg.Kind() {
		case wire.KindStateShare, wire.KindStateProof, wire.KindReplay:
			return nil, false, nil
		}
		e.Finish(wire.Proof{Count: 1})
		k.Unsaid = append(k.Unsaid, rules.Unsaid{To: s.To, Class: s.Class, Message: e})
	}
	executed, _, _ := c.Progress()
	taken, err := r.Take(k, header)
	if err != nil {
		return nil, false, err
	}
	return &Image{Ordinal: executed, Began: began, taken: taken}, true, nil
}

// partHeader is what a part begins with: the number of the record with the next input, the ordinal, its place, and how
// many there are.
const partHeader = 8 + 8 + 4 + 4

// Size is about how many bytes of a log the image takes.
func (i *Image) Size() int { return i.taken.Size() }

// Parts is the image as records of so many bytes at most, in order. Together they are what the core was made with, as
// JSON with its length before it, and the image.
func (i *Image) Parts(most int) []storage.Record {
	begins := opening{Began: i.Began}
	if i.Needs < i.From {
		begins.Needs = i.Needs
	}
	text := marshal(begins)
	var parts []storage.Record
	var last []byte // of parts, which is being filled
	fill := func(piece []byte) bool {
		for len(piece) > 0 {
			if len(last) == 0 || len(last) == partHeader+most {
				last = make([]byte, partHeader, partHeader+most)
				parts = append(parts, storage.Record{Kind: kindImage})
			}
			n := min(len(piece), partHeader+most-len(last))
			last = append(last, piece[:n]...)
			parts[len(parts)-1].Data, piece = last, piece[n:]
		}
		return true
	}
	fill(binary.LittleEndian.AppendUint32(nil, uint32(len(text))))
	fill(text)
	i.taken.Pieces(fill)
	for at := range parts {
		head := parts[at].Data
		binary.LittleEndian.PutUint64(head, i.From)
		binary.LittleEndian.PutUint64(head[8:], i.Ordinal)
		binary.LittleEndian.PutUint32(head[16:], uint32(at))
		binary.LittleEndian.PutUint32(head[20:], uint32(len(parts)))
	}
	return parts
}

// Start is where a log lets a replica begin.
type Start struct {
	Began
	From    uint64       // record with the first input
	Needs   uint64       // first record that the image needs, or From
	Ordinal uint64       // that the image has executed; 0: there is no image, the core is a new one
	Rules   *rules.Rules // under which what it begins with is read
	image   []byte
}

// Size is how many bytes the image has; 0 if there is none.
func (s *Start) Size() int { return len(s.image) }

// Core is the core of the image, and what else it goes on with; cfg is what the replica is made with.
func (s *Start) Core(limits wire.Limits, cfg core.Config) (*rules.Kept, error) {
	k, err := s.Rules.Read(s.image, limits, cfg)
	if err != nil {
		return nil, fmt.Errorf("%w: snapshot of protocol state after ordinal %d: %w", ErrOther, s.Ordinal, err)
	}
	return k, nil
}

// found is an image in a log.
type found struct {
	ordinal, from uint64
	next, count   uint32 // part that comes next, and how many there are
	bytes         []byte // of all parts up to that
}

// ErrNoStart says that the checkpoints from which a log could start are gone.
var ErrNoStart = errors.New("it is truncated, and no application checkpoint matches its snapshots of protocol state")

// Find looks for the place in a log where a replica under these rules can begin: the newest whole image that is of use,
// or the beginning; false if the log is empty. usable says of an ordinal whether the application can go on from there.
func Find(under *rules.Rules, log storage.Log, usable func(ordinal uint64) bool) (s Start, begun bool, err error) {
	x := log.Extent()
	if x.First == x.Next {
		return s, false, nil
	}
	var whole, open *found
	err = log.Read(x.First, func(number uint64, r storage.Record) error {
		switch {
		case number == 1:
			if r.Kind != kindBegan || strict(r.Data, &s.Began) != nil {
				return fmt.Errorf("%w: its first record is not a valid header; start the replica with the version of Prime that "+
					"wrote it", ErrOther)
			}
			s.From = 2
		case r.Kind == kindImage:
			if len(r.Data) < partHeader {
				return fmt.Errorf("record %d: %w", number, errBad)
			}
			if open = open.add(r.Data); open.complete(x.First, number) && usable(open.ordinal) {
				whole = open
			}
		}
		return nil
	})
	switch {
	case err != nil:
		return s, true, err
	case whole != nil:
		fresh := s
		if err = whole.begin(under, log, &s); err != nil && fresh.From > 0 && !errors.Is(err, errUnread) {
			s, err = fresh, nil // the inputs since the beginning are there, too
		}
	case s.From == 0:
		err = fmt.Errorf("%w: %w", ErrOther, ErrNoStart)
	}
	if s.Rules = under.Reading(s.Behaviour); err == nil && s.Rules == nil {
		err = fmt.Errorf("%w: it was created by a binary with behaviour version %d, and this binary has version %d; start "+
			"the replica with the version of Prime that created it", ErrOther, s.Behaviour, under.Behaviour)
	}
	return s, true, err
}

// add adds a part to an image, or to a new one. Of an image whose beginning was dropped, or whose end was not written,
// there are parts that belong to nothing: nil.
func (f *found) add(b []byte) *found {
	from, ordinal := binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[8:])
	at, count := binary.LittleEndian.Uint32(b[16:]), binary.LittleEndian.Uint32(b[20:])
	if at == 0 {
		f = &found{ordinal: ordinal, from: from, count: count}
		if whole := uint64(count) * uint64(len(b)); whole <= mostAtOnce {
			f.bytes = make([]byte, 0, whole)
		}
	}
	if f == nil || at != f.next || at >= count || count != f.count || ordinal != f.ordinal || from != f.from {
		return nil
	}
	f.next++
	f.bytes = append(f.bytes, b[partHeader:]...)
	return f
}

// mostAtOnce is the largest image for which there is memory before its parts have been read.
const mostAtOnce = 256 << 20

// complete reports whether an image is whole, up to the record with its last part, in a log with everything from a
// first record on.
func (f *found) complete(first, last uint64) bool {
	if f == nil || f.next < f.count || f.from > last {
		return false
	}
	begins, _, err := f.opening()
	return f.from >= first && (err != nil || begins.Needs == 0 || begins.Needs >= first)
}

// opening is what the image begins with, and the rest of it.
func (f *found) opening() (begins opening, rest []byte, err error) {
	if len(f.bytes) < 4 || uint64(binary.LittleEndian.Uint32(f.bytes)) > uint64(len(f.bytes)-4) {
		return begins, nil, errBad
	}
	n := 4 + int(binary.LittleEndian.Uint32(f.bytes))
	if strict(f.bytes[4:n], &begins) != nil {
		return begins, nil, fmt.Errorf("%w: cannot read the snapshot of protocol state after ordinal %d; start the "+
			"replica with the version of Prime that wrote it", ErrOther, f.ordinal)
	}
	return begins, f.bytes[n:], nil
}

// errUnread marks an I/O error. It says nothing about the image, and an earlier start may lack its checkpoint.
var errUnread = errors.New("cannot read the log")

// begin lets a start go on with the image.
func (f *found) begin(under *rules.Rules, log storage.Log, s *Start) error {
	begins, b, err := f.opening()
	if err != nil {
		return err
	}
	by := under.Reading(begins.Behaviour)
	if by == nil {
		by = under
	}
	if err := by.Reads(b); err != nil {
		return fmt.Errorf("%w: %w; start the replica with the version of Prime that wrote it", ErrOther, err)
	}
	most := 2 * log.Extent().Bytes // an image can name an offer twice: alone, and as part of its proposal
	whole, err := image.Whole(b, most, func(from uint64, each func(uint64, []byte) bool) error {
		err := log.Read(from, func(number uint64, r storage.Record) error {
			if !each(number, r.Data) {
				return errEnough
			}
			return nil
		})
		if err == nil || errors.Is(err, errEnough) {
			return nil
		}
		return fmt.Errorf("%w: %w", errUnread, err)
	})
	if err != nil {
		return fmt.Errorf("snapshot of protocol state after ordinal %d: %w", f.ordinal, err)
	}
	s.Began, s.From, s.Needs, s.Ordinal, s.image = begins.Began, f.from, f.from, f.ordinal, whole
	if begins.Needs != 0 {
		s.Needs = begins.Needs
	}
	return nil
}
