package mesh

import (
	"testing"
	"time"

	"github.com/primebft/prime/transport"
)

// While datagrams work and TLS takes nothing, large frames stay within the budget and show in the status. Votes
// overtake them. When TLS resumes, every frame that was not counted as dropped is written.
func TestLargeFramesKeepTheBudget(t *testing.T) {
	const frames, size = 300, 128 << 10
	for _, large := range []transport.Frame{
		{Class: transport.Bounded, Yields: true}, {Class: transport.Bounded}, {Class: transport.Recon},
	} {
		inVirtualTime(t, 0, time.Millisecond, func(t *testing.T, v *virtual) {
			m, votes := v.meshes[0], make(chan []byte, 10)
			l, conn := m.peers[2].lane(large.Class), m.newLink(nil, nil)
			l.peer.mu.Lock()
			l.link = conn // no writer runs, as if it were blocked
			l.peer.mu.Unlock()
			v.mu.Lock()
			v.got = func(_ int, _ transport.Class, frame []byte) { votes <- frame }
			v.mu.Unlock()
			large.Bytes = make([]byte, size)
			for range frames {
				m.Send(2, large)
				after(5 * time.Millisecond)
			}
			for i := range cap(votes) {
				m.Send(2, numbered(transport.Bounded, i, 100))
			}
			after(10 * time.Millisecond)
			s, budget := m.Peers()[0], m.o.Network.BudgetBytes
			age := s.QueueAge[large.Class-1]
			if s.Queued > budget || s.Queued < budget-2*size || age < frames*5*time.Millisecond || len(votes) < cap(votes) {
				t.Errorf("%s, yields %v: %d bytes wait for %v; %d votes arrive",
					large.Class, large.Yields, s.Queued, age, len(votes))
			}
			for i := range frames - s.Dropped {
				if taken, _ := l.drainTo(conn, false, true, nil); len(taken) != 1 {
					t.Errorf("%s, yields %v: write %d has %d frames", large.Class, large.Yields, i, len(taken))
					break
				}
				after(time.Millisecond)
			}
			if s := m.Peers()[0]; s.Queued != 0 || s.QueueAge[large.Class-1] != 0 {
				t.Errorf("%s, yields %v: after the last write: %+v", large.Class, large.Yields, s)
			}
		})
	}
}
