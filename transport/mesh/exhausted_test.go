package mesh

import (
	"reflect"
	"testing"
	"time"

	"github.com/primebft/prime/transport"
	"github.com/primebft/prime/transport/internal/seal"
)

// TestExhaustedKey: a session whose unconfirmed key has reached its limit sends nothing more, not even an empty
// datagram. It goes down, and its frame returns to the queue for TLS. Virtual time would not pass if the pump spun.
func TestExhaustedKey(t *testing.T) {
	inVirtualTime(t, 0, time.Millisecond, func(t *testing.T, v *virtual) {
		m := v.meshes[0]
		p := m.peers[2]
		sealer, _ := seal.New(m.clock.Now(), make([]byte, seal.SecretSize), seal.Lane{Class: transport.Bounded}, 1, 2)
		*(*uint64)(reflect.ValueOf(sealer).Elem().FieldByName("counter").Addr().UnsafePointer()) = 1 << 23
		p.mu.Lock()
		w := &pump{lane: p.lane(transport.Bounded)}
		s := w.lane.sessions[0]
		s.sealer = sealer
		s.link.Doubt(m.clock.Now())
		if w.emit(m.clock.Now(), s, false) || len(w.body) == 0 || len(w.sealed) != 0 {
			t.Errorf("a refused probe of %d bytes leaves a hole of %d in the batch", len(w.body), len(w.sealed))
		}
		p.mu.Unlock()
		v.mu.Lock()
		v.left = func(from int, c transport.Class, size int) {
			if from == 1 && c == transport.Bounded {
				t.Errorf("a datagram of %d bytes has left", size)
			}
		}
		v.mu.Unlock()
		m.Send(2, numbered(transport.Bounded, 1, 300))
		after(time.Minute)
		if s := m.Peers()[0]; s.Datagrams || s.Queued < 300 || s.Dropped != 0 {
			t.Errorf("datagrams are used: %v; %d bytes wait for TLS, %d frames were dropped", s.Datagrams, s.Queued,
				s.Dropped)
		}
	})
}
