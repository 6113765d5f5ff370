package delivery

import (
	"fmt"
	"slices"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/history"
	"github.com/primebft/prime/internal/core/effect"
)

// erasing logs its calls, and erases everything that it is passed.
type erasing struct{ calls []string }

func (a *erasing) Deliver(batch []app.Record) [][]byte {
	for _, r := range batch {
		a.calls = append(a.calls, fmt.Sprint(r.Ordinal))
		clear(r.Payload)
	}
	clear(batch[:cap(batch)])
	return make([][]byte, len(batch))
}

func (a *erasing) Query(payload []byte) ([]byte, bool) {
	clear(payload)
	return nil, false
}

type erasingTransferrer struct{ *erasing }

func (erasingTransferrer) Reset(uint32)          {}
func (erasingTransferrer) Gap(_, _ app.Position) {}

func (a erasingTransferrer) TransferPoint(at app.Position, requester int) error {
	a.calls = append(a.calls, fmt.Sprintf("point %d of r%d", at.Ordinal, requester))
	return nil
}

type erasingDatabase struct {
	ledger
	app *erasing
}

func (db *erasingDatabase) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	db.position = slices.Clone(position)
	clear(position)
	return db.app.Deliver(batch), nil
}

// TestErasedBatches checks that each kind of application gets each record once, from a history and from the stream,
// and that the results are published.
func TestErasedBatches(t *testing.T) {
	t.Parallel()
	peer, cut := newStepper(&erasing{}, func(o *Options) { o.History = history.InMemory(0) }), delivery(2, 1, 100)
	cut.State = &effect.State{Ordinal: 2, Begins: 2}
	peer.executed = append(peer.executed, *delivery(1, 1, 100), *cut)
	peer.RecordStep()
	peer.Step()
	a := &erasing{}
	for _, kind := range []app.Application{a, app.Durable(&erasingDatabase{app: a})} {
		s := newStepper(kind, nil)
		a.calls, s.made, s.executed = nil, peer.made, []effect.Delivery{{Ordinal: 2, Jump: cut.State}}
		s.execute(3, 4)
		for _, last := range []uint64{2, 4} {
			if s.Step(); len(s.replies) != 2 || s.replies[1].Ordinal != last {
				t.Errorf("%T: the replies up to ordinal %d are %+v", kind, last, s.replies)
			}
		}
		if s.Step(); fmt.Sprint(a.calls) != "[1 2 3 4]" {
			t.Errorf("%T got the ordinals %v", kind, a.calls)
		}
	}
}

func TestErasedTransferPoint(t *testing.T) {
	t.Parallel()
	a := &erasing{}
	calls := directOf(erasingTransferrer{a}, 1)
	_, err := calls.deliver([]app.Record{{Ordinal: 1, Index: 1, Total: 1, Origin: 2}, {Ordinal: 2, Index: 1, Total: 1}})
	if want := []string{"1", "point 1 of r2", "2"}; err != nil || !slices.Equal(a.calls, want) {
		t.Errorf("calls %q, want %q; error %v", a.calls, want, err)
	}
}

func TestErasedQuery(t *testing.T) {
	t.Parallel()
	payload := []byte("get")
	if _, _, _ = followerOf(t, &erasing{}).Query([32]byte{}, payload, 1, 0); string(payload) != "get" {
		t.Errorf("the caller's query has become %q", payload)
	}
}
