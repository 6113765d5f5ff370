package mesh

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/transport"
)

// slowStreams is a path that delays TLS frames by a second.
type slowStreams struct{}

func (slowStreams) Carry(p transport.Parcel) {
	if p.Stream {
		time.AfterFunc(time.Second, p.Leave)
	} else {
		p.Leave()
	}
}

// Frames that leave a path together must not exceed the budget while the connection is blocked.
func TestPathKeepsTheBudget(t *testing.T) {
	inVirtualTime(t, 0, time.Millisecond, func(t *testing.T, v *virtual) {
		const frames, size = 300, 128 << 10
		m := v.meshes[0]
		p := m.peers[2]
		l := p.lane(transport.Bounded)
		synctest.Wait() // the pumps read m.path
		p.mu.Lock()
		m.path, l.link = slowStreams{}, m.newLink(nil, nil) // no writer runs
		p.mu.Unlock()
		large := numbered(transport.Bounded, 1, size)
		for range frames {
			m.Send(2, large)
			after(time.Millisecond)
		}
		after(2 * time.Second)
		p.mu.Lock()
		defer p.mu.Unlock()
		budget := m.o.Network.BudgetBytes
		if dropped := int(p.dropped.Load()); l.flowing != budget || dropped != frames-budget/size {
			t.Errorf("%d bytes wait with a budget of %d; %d frames were dropped", l.flowing, budget, dropped)
		}
	})
}
