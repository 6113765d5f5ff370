package hostile

import (
	"sync"
	"time"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/transport"
	"github.com/primebft/prime/transport/mesh"
)

// Links stands between a node and its links. It is safe for concurrent use.
type Links struct {
	self  int
	node  mesh.Supply
	rouse func(peer int)

	mu    sync.Mutex
	sends func(Frame) []Lie
	ready map[way][][]byte // frames that may go now
}

type way struct {
	peer  int
	class transport.Class
}

var _ mesh.Supply = (*Links)(nil)

// New returns links of a node that is still correct. rouse lets those to a neighbour look again.
func New(self int, node mesh.Supply, rouse func(peer int)) *Links {
	return &Links{self: self, node: node, rouse: rouse, ready: map[way][][]byte{}}
}

// Behave changes what the node does from now on.
func (l *Links) Behave(b Behaviour) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sends = b.Sends
}

// Waits implements mesh.Supply.
func (l *Links) Waits(peer int, c transport.Class) bool {
	l.mu.Lock()
	ready := len(l.ready[way{peer, c}]) > 0
	l.mu.Unlock()
	return ready || l.node.Waits(peer, c)
}

// Next implements mesh.Supply.
func (l *Links) Next(peer int, c transport.Class) []byte {
	w := way{peer, c}
	for {
		l.mu.Lock()
		if r := l.ready[w]; len(r) > 0 {
			l.ready[w] = r[1:]
			l.mu.Unlock()
			return r[0]
		}
		l.mu.Unlock()
		b := l.node.Next(peer, c)
		if b == nil {
			return nil
		}
		l.mu.Lock()
		if l.sends == nil {
			l.mu.Unlock()
			return b
		}
		for _, lie := range l.sends(Frame{l.self, peer, wire.Class(c), b}) {
			switch {
			case len(lie.Bytes) == 0: // nothing is no frame
			case lie.After > 0:
				time.AfterFunc(lie.After, func() { l.later(w, lie.Bytes) })
			default:
				l.ready[w] = append(l.ready[w], lie.Bytes)
			}
		}
		l.mu.Unlock()
	}
}

// later lets a frame go that was held back.
func (l *Links) later(w way, b []byte) {
	l.mu.Lock()
	l.ready[w] = append(l.ready[w], b)
	l.mu.Unlock()
	l.rouse(w.peer)
}
