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
		p.lane(transport.Bounded).sessions[0].sealer = sealer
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
