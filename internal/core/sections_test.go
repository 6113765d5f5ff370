package core_test

import (
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/section"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

func plainConfig() core.Config {
	return core.Config{Self: 2, Group: group.MustNew(1, 0), Epoch: 1, Incarnations: []uint32{1, 1, 1, 1},
		Wall: int64(time.Hour), Rules: feature.Newest,
		Limits: core.Limits{UpdateBytes: 50, RequestBytes: 100, RequestUpdates: 3, InFlight: 3, PendingBytes: 1000,
			Sessions: 2, SessionWindow: 64, OrdinalWindow: 3, History: 2},
		Timing: core.Timing{Retransmit: 50 * time.Millisecond, Fetch: 5 * time.Millisecond}}
}

// replaced is what a new replica saves, with another section of a kind.
func replaced(t *testing.T, k section.Kind, content []byte) *section.Sections {
	t.Helper()
	r, err := core.New(plainConfig())
	if err != nil {
		t.Fatal(err)
	}
	w := section.NewWriter(wire.Header{Sender: 2, Epoch: 1, Incarnation: 1}, 10, 1000)
	r.Save(w)
	b, messages := w.Written()
	var all []byte
	for len(b) > 0 {
		n := 6 + int(binary.LittleEndian.Uint32(b[2:]))
		if section.Kind(b[0]) == k {
			all = append(all, b[0], b[1])
			all = binary.LittleEndian.AppendUint32(all, uint32(len(content)))
			all = append(all, content...)
		} else {
			all = append(all, b[:n]...)
		}
		b = b[n:]
	}
	from, err := section.Parse(all, messages, 4)
	if err != nil {
		t.Fatal(err)
	}
	return from
}

func numbers(all ...uint64) (b []byte) {
	for _, v := range all {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

// TestSectionsThatCannotBe: what no replica remembers is an error, whatever a disk says.
func TestSectionsThatCannotBe(t *testing.T) {
	t.Parallel()
	last, rows, zeros := uint64(1<<64-1), numbers(4, 0, 0, 0, 0), slices.Repeat([]byte{0}, 8)
	lane := func(all ...uint64) []byte {
		return slices.Concat(rows, numbers(0, 0, 0), zeros, numbers(0), numbers(all...))
	}
	for name, s := range map[string]*section.Sections{
		"a lane at the end of all numbers": replaced(t, section.Preorder, lane(last, last, 0, 1, 0, 0, 0, 0, 0, 0)),
		"an ordinal at the end of all numbers": replaced(t, section.Order, slices.Concat([]byte{1},
			numbers(1, 1, 0, last, 0, last, 0, 0, 1, last), zeros, zeros, numbers(0), numbers(1, 0, 0, 0, 0, 0, 0, 0, 0))),
		"more own requests than a window has": replaced(t, section.Preorder, slices.Concat(rows, numbers(1<<40, 0, 0),
			zeros, numbers(0), slices.Repeat([]byte{0}, 16))),
		"ordinals that left nothing behind": replaced(t, section.Order, slices.Concat([]byte{1},
			numbers(1, 1, 0, 3, 3, 3, 3, 3, 4, 3), zeros, zeros, numbers(0, 0))),
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := core.Load(plainConfig(), 1, s); err == nil {
				t.Error("is accepted")
			}
		})
	}
}

// FuzzLoad: any bytes give a replica or an error, and what a replica remembers gives one that remembers the same.
func FuzzLoad(f *testing.F) {
	save := func(r *core.Replica) ([]byte, []*wire.Envelope) {
		w := section.NewWriter(wire.Header{Sender: 2, Epoch: 1, Incarnation: 1}, 10, 1000)
		r.Save(w)
		return w.Written()
	}
	r, err := core.New(plainConfig())
	if err != nil {
		f.Fatal(err)
	}
	var out effect.Output
	r.Step(1, core.Input{Submit: []wire.Update{{Client: wire.ClientID{1}, Seq: 1, Payload: []byte("waits")}}}, &out)
	b, messages := save(r)
	f.Add(b)
	r.Step(2, core.Input{Resumed: &core.Resumed{Timing: plainConfig().Timing, Unclean: true}}, &out)
	b, _ = save(r)
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		from, err := section.Parse(b, messages, 4)
		if err != nil {
			return
		}
		r, err := core.Load(plainConfig(), 1, from)
		if err != nil {
			return
		}
		once, all := save(r)
		if from, err = section.Parse(once, all, 4); err != nil {
			t.Fatal(err)
		}
		if r, err = core.Load(plainConfig(), 1, from); err != nil {
			t.Fatalf("read once, and not again: %v", err)
		}
		if twice, _ := save(r); !slices.Equal(once, twice) {
			t.Errorf("%x is read as %x", once, twice)
		}
	})
}
