package quota

import (
	"io"
	"net"
	"slices"
	"sync"
	"time"
)

const (
	// unlistedShare is the percentage of the uplink that unlisted parties may use. At 10 Mbit/s, a configuration of 4 MiB
	// then arrives within the 20 s that they wait for one answer. Replicas of 1.7.0 wait only 5 s, so listed parties may
	// use all of it.
	unlistedShare = 30
	// burstTime is how much of its rate a Pacer can save up. It bounds the handshakes in flight.
	burstTime = 200 * time.Millisecond
	// uplinkSlack is how far ahead of the uplink a Pacer may send, so that small writes do not each wait for a timer.
	uplinkSlack = 5 * time.Millisecond
	// leastPiece holds the server's part of a TLS handshake, so that a handshake waits for only one turn.
	leastPiece, mostPiece = 3 << 10, 64 << 10
	// A write also costs the headers of TCP and TLS, and an acknowledgement.
	headerBytes, headerShare = 120, 20
)

// Pacer limits the bytes that a replica sends to peers and unadmitted parties outside its links. Unlike a Limiter, it
// has no burst for each party, so any number of parties together stay within the rate. Waiting parties take turns, one
// piece at a time. If the uplink is busy, every second turn belongs to the listed ones.
// It is safe for concurrent use.
type Pacer struct {
	piece  int
	charge func(bytes int) time.Duration

	mu    sync.Mutex
	lines [2]line     // of unlisted and listed parties
	turn  int         // index of the line that is served next
	timer *time.Timer // calls dispatch; nil until a party has waited
}

// line is the waiting parties of one class, in the order of their turns.
type line struct {
	rate    int       // bytes per second
	next    time.Time // from when that rate allows the next piece
	parties []Party
	waiters map[Party][]*waiter
}

type waiter struct {
	bytes   int
	granted chan struct{}
}

// NewPacer returns the pacer for network.uplink_bits, or nil if that is 0. charge counts bytes against the uplink that
// the replica's links share, and returns how long the next ones must at least wait. It must not block, and
// gets a negative number for a refund.
func NewPacer(uplinkBits int64, charge func(bytes int) time.Duration) *Pacer {
	if uplinkBits <= 0 {
		return nil
	}
	rate := int(min(max(100, uplinkBits/8), 1<<30))
	unlisted := rate / 100 * unlistedShare
	return &Pacer{piece: min(max(unlisted/100, leastPiece), mostPiece), charge: charge,
		lines: [2]line{{rate: unlisted}, {rate: rate}}}
}

func (p *Pacer) lineOf(party Party) *line {
	if party.listed {
		return &p.lines[1]
	}
	return &p.lines[0]
}

// Write writes b in pieces, each in the party's turn. It returns net.ErrClosed if gone is closed first.
func (p *Pacer) Write(gone <-chan struct{}, party Party, w io.Writer, b []byte) (written int, err error) {
	for piece := range slices.Chunk(b, p.piece) {
		if p.Reserve(gone, party, len(piece)) == 0 {
			return written, net.ErrClosed
		}
		n, err := w.Write(piece)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}

// Reserve waits for the party's turn to write a few bytes. It returns their cost, or 0 if gone is closed first.
func (p *Pacer) Reserve(gone <-chan struct{}, party Party, bytes int) (cost int) {
	w, l := &waiter{bytes + bytes/headerShare + headerBytes, make(chan struct{})}, p.lineOf(party)
	if !party.listed && party.origin.Addr().Is6() { // one customer of a provider can have 65,536 networks of /64
		party.origin, _ = party.origin.Addr().Prefix(48)
	}
	p.mu.Lock()
	l.add(party, w)
	p.dispatch()
	p.mu.Unlock()
	select {
	case <-w.granted:
		return w.bytes
	case <-gone:
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-w.granted:
		return w.bytes
	default:
		l.remove(party, w)
		return 0
	}
}

// Refund returns reserved bytes, because their receiver has turned out to be admitted.
func (p *Pacer) Refund(party Party, cost int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lineOf(party).spend(time.Now(), -cost)
	p.charge(-cost)
	p.dispatch()
}

// dispatch grants the turns that are due, and sets the timer for the next one. The caller holds p.mu.
func (p *Pacer) dispatch() {
	for now := time.Now(); ; {
		first, second := &p.lines[p.turn], &p.lines[1-p.turn]
		if len(first.parties) == 0 || len(second.parties) > 0 && first.next.After(now) && second.next.Before(first.next) {
			first = second
		}
		if len(first.parties) == 0 {
			return
		}
		if wait := max(first.next.Sub(now), p.charge(0)-uplinkSlack); wait > 0 {
			p.wakeAfter(max(wait, uplinkSlack/2))
			return
		}
		if first != second {
			p.turn = 1 - p.turn
		}
		w := first.pop()
		first.spend(now, w.bytes)
		p.charge(w.bytes)
		close(w.granted)
	}
}

func (p *Pacer) wakeAfter(wait time.Duration) {
	if p.timer != nil {
		p.timer.Reset(wait)
		return
	}
	p.timer = time.AfterFunc(wait, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.dispatch()
	})
}

func (l *line) spend(now time.Time, bytes int) {
	if earliest := now.Add(-burstTime); l.next.Before(earliest) {
		l.next = earliest
	}
	l.next = l.next.Add(time.Duration(bytes) * time.Second / time.Duration(l.rate))
}

func (l *line) add(party Party, w *waiter) {
	if l.waiters == nil {
		l.waiters = map[Party][]*waiter{}
	}
	if len(l.waiters[party]) == 0 {
		l.parties = append(l.parties, party)
	}
	l.waiters[party] = append(l.waiters[party], w)
}

// pop removes the first party's oldest waiter, and moves that party to the end.
func (l *line) pop() *waiter {
	party := l.parties[0]
	w, rest := l.waiters[party][0], l.waiters[party][1:]
	l.parties = l.parties[1:]
	if delete(l.waiters, party); len(rest) > 0 {
		l.parties, l.waiters[party] = append(l.parties, party), rest
	}
	return w
}

func (l *line) remove(party Party, w *waiter) {
	if rest := slices.DeleteFunc(l.waiters[party], func(other *waiter) bool { return other == w }); len(rest) > 0 {
		l.waiters[party] = rest
		return
	}
	delete(l.waiters, party)
	l.parties = slices.DeleteFunc(l.parties, func(other Party) bool { return other == party })
}
