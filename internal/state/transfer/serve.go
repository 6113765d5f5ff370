package transfer

import (
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/merkle"
	"github.com/primebft/prime/internal/state/snapshot"
)

// Limits of serving.
const (
	// DefaultCredit is how many bytes may be under way to a replica unless ServerOptions say otherwise.
	DefaultCredit = 1 << 20
	// DefaultRate is how many bytes per second a replica is given at most, unless they say otherwise: several times what the
	// paper measured, and a small part of a processor.
	DefaultRate = 128 << 20
	// leastBurst is how much unused time a replica may save up, unless its credit takes longer to send.
	leastBurst = 20 * time.Millisecond
	// forget is after how long without a word from a replica what it wanted is forgotten.
	forget = 10 * time.Second
)

// ServerOptions are how a replica gives checkpoints to others.
type ServerOptions struct {
	N      int             // replicas
	Store  *snapshot.Store //
	Credit int             // bytes that may be under way to one replica; 0: DefaultCredit. At least a frame is under way.
	Rate   int64           // bytes per second to one replica; 0: DefaultRate; below 0: no limit
	// Requested is told of each request for a stored checkpoint, for Pins. It may be nil.
	Requested func(from group.ID, r Request)
}

// Server gives checkpoints to others. It is deterministic, given what its store has, and not safe for concurrent use.
type Server struct {
	o      ServerOptions
	rate   clock.ByteRate // to each replica
	askers []asker        // by id, from 0
	turn   int            // who is looked at first
}

// asker is a replica that fetches a checkpoint from this one.
type asker struct {
	session  uint64
	digest   wire.Digest
	from     *snapshot.Checkpoint // nil: not held
	heard    clock.Instant        // when it asked last
	wants    []want
	denied   bool         // it is to be told that the checkpoint is not held
	sent     uint64       // bytes in this session
	received uint64       // of those, acknowledged
	untold   uint64       // bytes sent since the last call of ServerOptions.Requested
	budget   clock.Budget // of Server.rate; may be overdrawn by a frame
}

// want is an answer that is wanted.
type want struct {
	kind   kind // of the ask
	number uint32
}

// NewServer returns a server that nobody has asked yet.
func NewServer(o ServerOptions) *Server {
	if o.Credit == 0 {
		o.Credit = DefaultCredit
	}
	if o.Rate == 0 {
		o.Rate = DefaultRate
	}
	rate := clock.ByteRate{PerSecond: int(min(max(0, o.Rate), math.MaxInt))}
	rate.Burst = max(rate.Time(o.Credit), leastBurst)
	return &Server{o: o, rate: rate, askers: make([]asker, o.N)}
}

// deliver takes an ask of a replica, 1..N.
func (s *Server) deliver(now clock.Instant, from group.ID, f *frame) {
	a := &s.askers[from.Index()]
	if f.session != a.session {
		if f.session < a.session && now.Sub(a.heard) < forget {
			return // overtaken
		}
		*a = asker{session: f.session, budget: a.budget, untold: a.untold}
	}
	a.heard = now
	if a.from == nil || a.digest != f.digest {
		a.digest, a.from = f.digest, s.o.Store.Find(f.digest)
		a.wants = nil
	}
	a.received = min(max(a.received, f.received), a.sent)
	if a.from == nil {
		a.denied = true
		return
	}
	if m := a.from.Manifest(); s.o.Requested != nil {
		s.o.Requested(from, Request{Ordinal: m.Ordinal, Size: m.TotalBytes, Blocks: f.kind == blockAsk, Sent: a.untold})
		a.untold = 0
	}
	if slices.Sort(f.drops); len(f.drops) > 0 { // sorted, so that whoever asks without end costs little
		gone := func(w want) bool {
			_, found := slices.BinarySearch(f.drops, w.number)
			return found && w.kind == f.kind
		}
		a.wants = slices.DeleteFunc(a.wants, gone)
	}
	a.wants = a.add(a.wants, f.kind, f.wants)
}

// add appends what is wanted, if it exists; what does not fit is not answered.
func (a *asker) add(list []want, k kind, numbers []uint32) []want {
	m := a.from.Manifest()
	count := 1
	switch k {
	case leavesAsk:
		count = merkle.Chunks(m.Count())
	case blockAsk:
		count = m.Count()
	}
	for _, i := range numbers {
		if int(i) < count && len(list) < maxNumbers {
			list = append(list, want{k, i})
		}
	}
	return list
}

// Next is a frame that may leave now, and for whom; nil if there is none. See Deadline.
func (s *Server) Next(now clock.Instant) (to group.ID, frame []byte) {
	for range s.askers {
		i := s.turn
		s.turn = (s.turn + 1) % len(s.askers)
		if a := &s.askers[i]; a.ready(s.o.Credit) && a.budget.Left(now, s.rate) > 0 {
			if frame = a.answer(); frame != nil {
				a.sent, a.untold = a.sent+uint64(len(frame)), a.untold+uint64(len(frame))
				a.budget.Spend(now, s.rate, len(frame))
				return group.ID(i + 1), frame
			}
		}
	}
	return 0, nil
}

// Deadline is when Next may have a frame without an ask before; Never if not.
func (s *Server) Deadline() clock.Instant {
	first := clock.Never
	for i := range s.askers {
		if a := &s.askers[i]; a.ready(s.o.Credit) {
			first = min(first, max(a.heard, a.budget.Next(s.rate)))
		}
	}
	return first
}

// ready reports whether there is something to send, and room for it on its way.
func (a *asker) ready(credit int) bool {
	under := a.sent - a.received
	return (a.denied || len(a.wants) > 0) && (under == 0 || under < uint64(credit))
}

// answer makes the next frame for a replica; nil if there is none after all.
func (a *asker) answer() []byte {
	for a.from != nil && len(a.wants) > 0 {
		w := a.wants[0]
		a.wants = a.wants[1:]
		if frame := a.make(w); frame != nil {
			return frame
		}
		a.from, a.wants, a.denied = nil, nil, true // it was removed, or is damaged
	}
	if !a.denied {
		return nil
	}
	a.denied = false
	return begin(nil, notHeld, a.session)
}

// make makes an answer; nil if the checkpoint cannot give it any more.
func (a *asker) make(w want) []byte {
	m := a.from.Manifest()
	switch w.kind {
	case manifestAsk:
		f := frame{kind: manifestIs, session: a.session, manifest: m}
		return f.append(nil)
	case leavesAsk:
		f := frame{kind: leavesAre, session: a.session, number: w.number}
		f.leaves, f.path = a.from.Chunk(int(w.number))
		return f.append(make([]byte, 0, leavesSize+(len(f.leaves)+len(f.path))*digestSize))
	}
	_, size := m.Extent(int(w.number))
	b := begin(make([]byte, 0, blockSize+size), blockIs, a.session)
	b, err := a.from.AppendBlock(binary.LittleEndian.AppendUint32(b, w.number), int(w.number))
	if err != nil {
		return nil
	}
	return b
}
