package egress

import (
	"slices"
	"sync"
	"testing"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/transport"
)

// wiretap is a transport that keeps what it is given.
type wiretap struct {
	mu     sync.Mutex
	frames map[int][]transport.Frame
}

func (w *wiretap) Send(to int, f transport.Frame) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.frames[to] = append(w.frames[to], f)
}

// TestEgress: messages leave in batches of bounded number and size, urgent ones in the next batch and others in order;
// signed copies come back; frames are charged to this replica.
func TestEgress(t *testing.T) {
	t.Parallel()
	net := &wiretap{frames: map[int][]transport.Frame{}}
	var batches [][]*wire.Envelope
	first, release := make(chan struct{}), make(chan struct{})
	sent := make(chan struct{}, 200)
	signer := signFunc(func(batch []*wire.Envelope) {
		batches = append(batches, append([]*wire.Envelope(nil), batch...))
		if len(batches) == 1 {
			close(first)
			<-release
		}
		for _, env := range batch {
			env.Finish(wire.Proof{Count: 1})
		}
	})
	e := New(wire.Header{Sender: 2, Epoch: 1, Incarnation: 1}, signer, net, func() { sent <- struct{}{} })
	all := group.MustNew(1, 0).All()
	vote := func(ordinal int, class wire.Class) effect.Send {
		return effect.Send{To: all, Class: class, Msg: &wire.Prepare{Vote: wire.Vote{View: 1, Ordinal: uint64(ordinal)}}}
	}
	put := func(sends ...effect.Send) { e.Send(sends) }
	stop, done := make(chan struct{}), make(chan struct{})
	go func() { defer close(done); e.Run(stop) }()
	put(vote(0, wire.Bounded))
	<-first // while the first is being signed, more gather
	var rest []effect.Send
	for i := 1; i <= 100; i++ {
		rest = append(rest, vote(i, wire.Bounded))
	}
	big := effect.Send{To: all.Without(2), Class: wire.Bounded, Msg: &wire.PreorderRequest{Seq: 1,
		Updates: []wire.Update{{Payload: make([]byte, batchBytes)}}}}
	put(append(rest, big, big)...)
	put(vote(1000, wire.Timely))
	if e.Load() != 104 {
		t.Errorf("%d messages wait, want 104", e.Load())
	}
	close(release)
	for e.Load() > 0 {
		<-sent
	}
	close(stop)
	<-done

	// The urgent one and 63 others; 37 and the first large one; the second.
	if sizes, want := lengths(batches), []int{1, wire.MaxBatch, 38, 1}; !slices.Equal(sizes, want) {
		t.Errorf("batches of %v messages, want %v", sizes, want)
	}
	if m := batches[1][0].Msg.(*wire.Prepare); m.Ordinal != 1000 {
		t.Errorf("the second batch begins with %d, want the urgent message", m.Ordinal)
	}
	own, _ := e.Copies().Take(nil)
	if len(own) != 102 {
		t.Errorf("%d own copies, want 102", len(own))
	}
	if len(net.frames) != 3 || len(net.frames[2]) > 0 {
		t.Errorf("frames to %d replicas, %d of them to itself", len(net.frames), len(net.frames[2]))
	}
	for to, frames := range net.frames {
		if len(frames) != 104 || frames[0].Source != 2 || frames[1].Class != wire.Timely || frames[2].Class != wire.Bounded {
			t.Errorf("%d frames to r%d, first %+v", len(frames), to, frames[0].Class)
		}
	}
}

func lengths(batches [][]*wire.Envelope) (all []int) {
	for _, batch := range batches {
		all = append(all, len(batch))
	}
	return all
}

type signFunc func([]*wire.Envelope)

func (signFunc) Complete(m wire.Message) wire.Message { return m }
func (f signFunc) Sign(batch []*wire.Envelope)        { f(batch) }
