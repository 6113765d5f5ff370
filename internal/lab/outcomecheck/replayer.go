package outcomecheck

import (
	"crypto/sha256"
	"slices"
	"sync"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/lab/intercept"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/server/node"
)

// Replayer makes a replica Byzantine. It keeps every update that it sees, in a peer's request or at its client port,
// and introduces it again, whether it was executed or refused. The replica's write-ahead log lacks those updates, so
// the replica cannot restart in the same epoch. The zero value is ready for use, and outlives the replica.
type Replayer struct {
	keys sync.Map // private keys of clients, by wire.ClientID

	mu       sync.Mutex
	seen     map[[32]byte]bool
	kept     []wire.Batch
	queue    []wire.Batch
	waiting  int // updates that the current core has accepted, but not yet sent
	replayed int
}

func (r *Replayer) keep(b wire.Batch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	id := sha256.Sum256(b.AppendStatement(nil, [32]byte{}))
	if r.seen[id] || b[0].TransferPoint() {
		return
	}
	if r.seen == nil {
		r.seen = map[[32]byte]bool{}
	}
	var kept wire.Batch
	for _, u := range b {
		kept = append(kept, wire.Update{Client: u.Client, Seq: u.Seq, Payload: slices.Clone(u.Payload), Sig: u.Sig})
	}
	r.seen[id], r.kept = true, append(r.kept, kept)
}

// Replay introduces the last count batches again, as far as peers accept them in this epoch. It does not wait.
func (r *Replayer) Replay(count int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queue = append(r.queue, r.kept[max(0, len(r.kept)-count):]...)
}

// Progress returns how many updates the replica has replayed, and whether it has sent all that Replay has queued.
func (r *Replayer) Progress() (replayed int, done bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.replayed, len(r.queue) == 0 && r.waiting == 0
}

// Option puts a replica's core under the control of the replayer. See also [Replayer.Listen].
func (r *Replayer) Option() prime.Option {
	return intercept.Core(func(replica node.WrapContext, inner core.Machine) core.Machine {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.waiting = 0
		return &machine{Machine: inner, replayer: r, valid: replica.Valid, originals: map[wire.ClientID]wire.Update{}}
	})
}

// machine gives its core placeholders, and restores the updates in the core's requests. A correct core would not
// introduce an update that is executed or expired.
type machine struct {
	core.Machine
	replayer  *Replayer
	valid     func(wire.Batch) bool
	originals map[wire.ClientID]wire.Update // the first update of a batch, by the client of its placeholder
}

// placeholderSeq is the first number of a placeholder. It is above the floor of any session.
const placeholderSeq = 1<<62 + 1

// Step implements core.Machine.
func (m *machine) Step(now clock.Instant, in core.Input, out *effect.Output) {
	r, sent := m.replayer, len(out.Sends)
	if in.Message != nil {
		m.observe(in.Message)
	}
	m.Machine.Step(now, in, out)
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.queue) > 0 && in.Message == nil && in.Submit == nil {
		m.Machine.Step(now, core.Input{Submit: m.placeholders(r.queue)}, out)
		r.queue, r.waiting = nil, r.waiting+len(out.Took)
	}
	for _, s := range out.Sends[sent:] {
		if request, ok := s.Msg.(*wire.PreorderRequest); ok {
			for i := range request.Updates {
				u := &request.Updates[i]
				if first, ok := m.originals[u.Client]; ok {
					u.Client, u.Seq = first.Client, first.Seq+u.Seq-placeholderSeq
					r.waiting, r.replayed = r.waiting-1, r.replayed+1
				}
			}
		}
	}
}

func (m *machine) observe(e *wire.Envelope) {
	switch message := e.Msg.(type) {
	case *wire.PreorderRequest:
		for _, batch := range wire.Batches(message.Updates) {
			m.replayer.keep(batch)
		}
	case *wire.PrePrepare:
		for _, inlined := range message.Offers {
			m.observe(inlined)
		}
	}
}

func (m *machine) placeholders(batches []wire.Batch) (updates []wire.Update) {
	for _, batch := range batches {
		if !m.valid(batch) { // peers would acknowledge no later request
			continue
		}
		alias := wire.ClientID(sha256.Sum256(batch.AppendStatement(nil, [32]byte{})))
		m.originals[alias] = batch[0]
		for i, u := range batch {
			u.Client, u.Seq = alias, placeholderSeq+uint64(i)
			updates = append(updates, u)
		}
	}
	return updates
}
