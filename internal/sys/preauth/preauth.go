// Package preauth keeps the connections of those who have proved nothing: when there are too many, one gives way, and
// whoever opens thousands pushes out its own.
package preauth

import (
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/primebft/prime/internal/sys/health"
)

// List is such connections, Limit at most. When there are too many, one gives way: of those that have not spoken, or if
// all have then of all, the oldest of the address that has most. So whoever opens thousands of connections and says
// nothing pushes out its own, and one that begins to speak is nearly always left to end.
type List struct {
	Limit int
	// Share keeps an address from locking out the others with connections that have spoken. While at most so many have
	// not, the address with the most connections of either kind loses its oldest.
	Share int

	mu      sync.Mutex
	closed  bool
	conns   []*Conn // the oldest first
	evicted uint64
}

// Conn is a connection in a List.
type Conn struct {
	Spoke atomic.Bool   // its owner says so
	Gone  chan struct{} // closed when it had to give way, or all are closed

	conn net.Conn
	from netip.Prefix
}

// end closes the connection of one that is in no list any more.
func (h *Conn) end() {
	h.conn.Close()
	close(h.Gone)
}

// Add notes a connection and reports whether another had to give way for it.
func (p *List) Add(conn net.Conn) (h *Conn, evicted bool) {
	h = &Conn{conn: conn, from: Origin(conn.RemoteAddr()), Gone: make(chan struct{})}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		h.end()
		return h, false
	}
	if len(p.conns) >= p.Limit {
		i := p.victim()
		p.conns[i].end()
		p.conns = slices.Delete(p.conns, i, i+1)
		evicted = true
		p.evicted++
	}
	p.conns = append(p.conns, h)
	return h, evicted
}

// victim is the connection that gives way.
func (p *List) victim() int {
	silent := 0
	for _, h := range p.conns {
		if !h.Spoke.Load() {
			silent++
		}
	}
	count := map[netip.Prefix]int{}
	first := map[netip.Prefix]int{}
	victim, most := 0, 0
	for i, h := range p.conns {
		if silent > p.Share && h.Spoke.Load() {
			continue
		}
		if count[h.from]++; count[h.from] == 1 {
			first[h.from] = i
		}
		if n := count[h.from]; n > most || (n == most && first[h.from] < victim) {
			victim, most = first[h.from], n
		}
	}
	return victim
}

// Remove forgets a connection, which its owner closes.
func (p *List) Remove(h *Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.Index(p.conns, h); i >= 0 {
		p.conns = slices.Delete(p.conns, i, i+1)
	}
}

// End closes a connection as if it had to give way, unless it has left the list.
func (p *List) End(h *Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.Index(p.conns, h); i >= 0 && !p.closed {
		p.conns = slices.Delete(p.conns, i, i+1)
		h.end()
	}
}

// Len is how many there are.
func (p *List) Len() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.conns)
}

// Usage says how full the list is, under the name kind.
func (p *List) Usage(kind string) health.Connections {
	p.mu.Lock()
	defer p.mu.Unlock()
	return health.Connections{Kind: kind, Open: len(p.conns), Limit: p.Limit, Refused: p.evicted}
}

// Close closes all connections, and those that come later.
func (p *List) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return
	}
	p.closed = true
	for _, h := range p.conns {
		h.end()
	}
}

// Origin is what one machine can be held to have: its IPv4 address, or the /64 that a machine with IPv6 may use at
// will.
func Origin(a net.Addr) netip.Prefix {
	tcp, ok := a.(*net.TCPAddr)
	if !ok {
		return netip.Prefix{}
	}
	ip := tcp.AddrPort().Addr().Unmap().WithZone("")
	bits := 32
	if ip.Is6() {
		bits = 64
	}
	p, _ := ip.Prefix(bits)
	return p
}
