package sweep

import (
	"fmt"
	"sync"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/transport"
)

// signatures remembers the binding messages that replicas have sent, across their restarts.
type signatures struct {
	limits  wire.Limits
	resizes bool

	mu        sync.Mutex
	signed    map[slot]wire.Digest
	summaries map[wire.Header]*wire.Summary // the newest of each sender
}

// slot is a position for which a replica may sign only one value, such as a view and an ordinal.
type slot struct {
	wire.Header
	major, minor uint64
}

func newSignatures(limits wire.Limits) *signatures {
	return &signatures{limits: limits, signed: map[slot]wire.Digest{}, summaries: map[wire.Header]*wire.Summary{}}
}

// decode reads a message of a cluster of the first size, or of the size to which the swarm grows it.
func (s *signatures) decode(message []byte) (*wire.Envelope, error) {
	e, err := s.limits.Decode(message)
	if grown := s.limits; err != nil && s.resizes {
		grown.N = grownSize
		return grown.Decode(message)
	}
	return e, err
}

// check returns an error if a message contradicts an earlier one of its signer.
func (s *signatures) check(e *wire.Envelope) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	bind := func(major, minor uint64, value wire.Digest) {
		at := slot{e.Header, major, minor}
		if before, ok := s.signed[at]; ok && before != value {
			err = fmt.Errorf("%v signed twice: two %v messages for (%d, %d) in epoch %d", e.Sender, e.Kind, major, minor,
				e.Epoch)
		}
		s.signed[at] = value
	}
	switch m := e.Msg.(type) {
	case *wire.PreorderRequest:
		bind(0, m.Seq, e.Digest)
	case *wire.PreorderAck:
		for _, part := range m.Parts {
			bind(uint64(part.ID.Origin), part.ID.Seq, part.Digest)
		}
	case *wire.PrePrepare:
		bind(m.View, m.Ordinal, e.Digest)
	case *wire.Prepare:
		bind(m.View, m.Ordinal, m.Proposal)
	case *wire.Commit:
		bind(m.View, m.Ordinal, m.Proposal)
	case *wire.Checkpoint:
		bind(0, m.Ordinal, m.Digest)
	case *wire.Summary:
		bind(0, m.Number, e.Digest)
		if last := s.summaries[e.Header]; last == nil || last.Number < m.Number {
			if s.summaries[e.Header] = m; last != nil && !m.Vector.Covers(last.Vector) {
				return fmt.Errorf("%v signed twice: its summary %d retracts summary %d", e.Sender, m.Number, last.Number)
			}
		}
	}
	return err
}

// tap checks the messages that a process sends.
type tap struct {
	transport.Transport
	process    *Process
	signatures *signatures
}

// Send implements transport.Transport.
func (t tap) Send(to int, f transport.Frame) {
	if isClosed(t.process.killed) {
		return
	}
	if f.Class < transport.Recon {
		e, err := t.signatures.decode(f.Bytes)
		if err == nil {
			err = t.signatures.check(e)
		}
		if err != nil {
			t.process.Fatalf("%v", err)
		}
	}
	if !t.process.machine.cluster.drops(to, f.Class) {
		t.Transport.Send(to, f)
	}
}
