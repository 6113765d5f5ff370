package operator

import (
	"net"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/internal/sys/quota"
)

const (
	// mostLarge is how many frames larger than smallFrame are in memory for listed parties, and as many for unlisted
	// ones. A party has one at most.
	mostLarge = 4
	// A frame may take holdTime on the network, and a second more for each holdRate bytes, while another party waits
	// for its slot. The time that it waits for the pacer of the uplink does not count.
	holdTime     = 5 * time.Second
	holdRate     = 1 << 20
	preemptCheck = time.Second // how often a waiter looks for a holder that is overdue
)

// largeSlots grants the memory for large frames to parties in turn. The zero value is ready.
type largeSlots struct {
	mu      sync.Mutex
	holders []*slot
	queue   []*slot
}

// slot is one connection's claim on memory for a large frame.
type slot struct {
	party   quota.Party
	conn    net.Conn
	granted chan struct{}
	// due is from when it may be preempted, less the connection's waits for the pacer. It is zero while the replica works
	// on the request.
	due time.Time
}

// clock returns the time, less the connection's waits for the pacer.
func (s *slot) clock() time.Time {
	if conn, ok := s.conn.(interface{ Paced() time.Duration }); ok { // see gateway.RequestConn
		return time.Now().Add(-conn.Paced())
	}
	return time.Now()
}

// acquire waits for a slot. It returns nil if gone is closed first.
func (l *largeSlots) acquire(gone <-chan struct{}, party quota.Party, conn net.Conn) *slot {
	s := &slot{party: party, conn: conn, granted: make(chan struct{})}
	l.mu.Lock()
	l.queue = append(l.queue, s)
	l.grant()
	l.mu.Unlock()
	for {
		select {
		case <-s.granted:
			return s
		case <-gone:
			l.release(s)
			return nil
		case <-time.After(preemptCheck):
			l.preempt(s)
		}
	}
}

// blockers returns the holders of which one must leave before s gets a slot.
func (l *largeSlots) blockers(s *slot) (class []*slot) {
	for _, h := range l.holders {
		if h.party == s.party {
			return []*slot{h}
		}
		if h.party.Listed() == s.party.Listed() {
			class = append(class, h)
		}
	}
	if len(class) < mostLarge {
		return nil
	}
	return class
}

func (l *largeSlots) grant() {
	l.queue = slices.DeleteFunc(l.queue, func(s *slot) bool {
		if l.blockers(s) != nil {
			return false
		}
		l.holders = append(l.holders, s)
		close(s.granted)
		return true
	})
}

// preempt fails the read or write of the oldest overdue holder that blocks s.
func (l *largeSlots) preempt(s *slot) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, h := range l.blockers(s) {
		if now := time.Now(); h != s && !h.due.IsZero() && !h.clock().Before(h.due) {
			_ = h.conn.SetDeadline(now) // fails only if the connection is closed already
			return
		}
	}
}

// transferring notes that the holder reads or writes a frame of size bytes; 0: it has finished. s may be nil.
func (l *largeSlots) transferring(s *slot, size int) {
	if s == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if s.due = (time.Time{}); size > 0 {
		s.due = s.clock().Add(holdTime + time.Duration(size)*time.Second/holdRate)
	}
}

// release gives up a slot or the wait for one. If s held one, the party's other waiters go to the end of the queue.
func (l *largeSlots) release(s *slot) {
	l.mu.Lock()
	defer l.mu.Unlock()
	held := slices.Contains(l.holders, s)
	l.holders = slices.DeleteFunc(l.holders, func(h *slot) bool { return h == s })
	var own []*slot
	l.queue = slices.DeleteFunc(l.queue, func(w *slot) bool {
		moves := held && w.party == s.party
		if moves {
			own = append(own, w)
		}
		return moves || w == s
	})
	l.queue = append(l.queue, own...)
	l.grant()
}
