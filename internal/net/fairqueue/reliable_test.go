package fairqueue

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// mesh is engines that are joined by links which lose, repeat and reorder everything, and can be cut.
type mesh struct {
	random  *rand.Rand
	engines []*Reliable
	peers   [][]int // by node, by link: who is at the other end
	flight  []parcel
	now     clock.Instant
	loss    float64
	cut     map[[2]int]bool
	wanted  []int // by pair: how many segments the source has sent
	got     []int // and how many the destination has taken
	dropped int
}

// parcel is something under way to a node's link.
type parcel struct {
	due      clock.Instant
	to, link int
	act      func(r *Reliable, link int)
}

const meshBudget = 20_000

func newMesh(seed uint64, nodes int, edges [][2]int, loss float64) *mesh {
	m := &mesh{random: rand.New(rand.NewPCG(seed, 1)), peers: make([][]int, nodes), loss: loss}
	m.cut, m.wanted, m.got = map[[2]int]bool{}, make([]int, nodes*nodes), make([]int, nodes*nodes)
	for _, e := range edges {
		m.peers[e[0]] = append(m.peers[e[0]], e[1])
		m.peers[e[1]] = append(m.peers[e[1]], e[0])
	}
	for i := range nodes {
		o := ReliableOptions{Self: i, Nodes: nodes, Links: len(m.peers[i]), Budget: meshBudget}
		m.engines = append(m.engines, NewReliable(o))
	}
	return m
}

// put gives something to a link of a node.
func (m *mesh) put(from, link int, act func(*Reliable, int)) {
	to := m.peers[from][link]
	if m.cut[[2]int{min(from, to), max(from, to)}] || m.random.Float64() < m.loss {
		m.dropped++
		return
	}
	for range 1 + m.random.IntN(20)/19 {
		due := m.now.Add(time.Duration(5+m.random.IntN(30)) * time.Millisecond)
		m.flight = append(m.flight, parcel{due, to, slices.Index(m.peers[to], from), act})
	}
}

// all is every link of a node.
func (m *mesh) all(node int) Links { return Link(len(m.peers[node])) - 1 }

// step lets a hundredth of a second pass; destinations for which slow holds take nothing.
func (m *mesh) step(t *testing.T, slow func(node int) bool) {
	m.now = m.now.Add(10 * time.Millisecond)
	later := m.flight[:0:0]
	for _, p := range m.flight {
		if p.due > m.now {
			later = append(later, p)
			continue
		}
		p.act(m.engines[p.to], p.link)
	}
	m.flight = later
	for node, r := range m.engines {
		r.Tick(m.now)
		m.take(t, node, slow(node))
		for link := range m.peers[node] {
			for _, s := range r.Statuses(link, 100) {
				m.put(node, link, func(r *Reliable, link int) { r.Told(m.now, link, s) })
			}
			for proof := r.NextAck(link); proof != nil; proof = r.NextAck(link) {
				m.put(node, link, func(r *Reliable, link int) { m.prove(r, proof, link) })
			}
			for range 20 {
				s, ok := r.Next(m.now, link)
				if !ok {
					break
				}
				m.put(node, link, func(r *Reliable, link int) {
					if r.Wants(&s, link) {
						r.Put(m.now, s, Link(r.o.Links)-1, link)
					}
				})
			}
		}
		for _, f := range r.flows {
			if f != nil && f.bytes > meshBudget+1000+Cost {
				t.Fatalf("node %d keeps %d bytes of %v, the budget is %d", node, f.bytes, f.pair, meshBudget)
			}
		}
	}
}

// take takes what has come for a node, and says so.
func (m *mesh) take(t *testing.T, node int, slow bool) {
	r := m.engines[node]
	for source := range m.engines {
		for !slow && source != node {
			s, ok := r.Take(m.now, source)
			if !ok {
				break
			}
			i := r.index(s.Pair)
			if got := int(binary.LittleEndian.Uint32(s.Bytes)); got != m.got[i] {
				t.Fatalf("%v: number %d came when %d was due", s.Pair, got, m.got[i])
			}
			m.got[i]++
		}
	}
	for _, a := range r.Acks(m.now) {
		proof := binary.LittleEndian.AppendUint64(nil, uint64(a.Source)<<32|uint64(a.Dest))
		proof = binary.LittleEndian.AppendUint64(proof, a.UpTo)
		r.Acked(m.now, a, proof, -1)
	}
}

func (m *mesh) prove(r *Reliable, proof []byte, link int) {
	pair := binary.LittleEndian.Uint64(proof)
	a := Ack{Pair: Pair{int(pair >> 32), int(uint32(pair))}, UpTo: binary.LittleEndian.Uint64(proof[8:])}
	if r.News(m.now, a, link) {
		r.Acked(m.now, a, proof, link)
	}
}

// send lets a source send, if there is room.
func (m *mesh) send(p Pair) bool {
	r, i := m.engines[p.Source], p.Source*len(m.engines)+p.Dest
	size := 4 + m.random.IntN(1000)
	n, ok := r.Number(p, Session{}, size)
	if !ok {
		return false
	}
	b := make([]byte, size)
	binary.LittleEndian.PutUint32(b, uint32(m.wanted[i]))
	r.Offer(m.now, Segment{Pair: p, Number: n, Bytes: b}, m.all(p.Source))
	m.wanted[i]++
	return true
}

// TestNothingIsLost: with a fifth of everything lost on every link, much repeated and reordered, and a link
// between two halves of the network that is there only now and then, every segment of every pair arrives once
// and in order.
func TestNothingIsLost(t *testing.T) {
	t.Parallel()
	edges := [][2]int{{0, 1}, {1, 2}, {0, 2}, {2, 3}, {1, 4}, {3, 4}, {4, 5}, {3, 5}}
	for seed := range uint64(5) {
		m := newMesh(seed, 6, edges, 0.2)
		pairs := []Pair{{0, 5}, {5, 0}, {1, 3}, {2, 4}, {0, 3}}
		const each = 400
		done := func() bool {
			for _, p := range pairs {
				if m.got[p.Source*6+p.Dest] < each {
					return false
				}
			}
			return true
		}
		for step := 0; !done(); step++ {
			if step > 60_000 {
				t.Fatalf("seed %d: after %v only %v have arrived", seed, m.now.Sub(0), m.got)
			}
			// Never both at once: 0 and 5 have no way to each other that exists as a whole.
			m.cut[[2]int{2, 3}], m.cut[[2]int{1, 4}] = step/300%2 == 0, step/300%2 == 0
			m.cut[[2]int{4, 5}], m.cut[[2]int{3, 5}] = step/300%2 == 1, step/300%2 == 1
			for _, p := range pairs {
				for m.wanted[p.Source*6+p.Dest] < each && m.send(p) {
				}
			}
			m.step(t, func(node int) bool { return step/100%3 == node%3 })
		}
		if m.dropped < 1000 {
			t.Errorf("only %d parcels were lost", m.dropped)
		}
	}
}

// TestMuteDestination: a destination that takes nothing stops its source, and only what is sent to it.
func TestMuteDestination(t *testing.T) {
	t.Parallel()
	m := newMesh(1, 4, [][2]int{{0, 1}, {1, 2}, {1, 3}}, 0)
	refused := 0
	for step := range 3000 {
		if !m.send(Pair{0, 2}) {
			refused++
		}
		m.send(Pair{0, 3})
		m.step(t, func(node int) bool { return node == 2 })
		if step == 2000 && (m.got[2] != 0 || refused < 1900) {
			t.Fatalf("%d came of what is not taken, and the source had to wait %d times of 2000", m.got[2], refused)
		}
	}
	if m.got[3] < 2900 {
		t.Errorf("the other destination got %d of 3000", m.got[3])
	}
}

// TestNeighboursCannotFree: what a neighbour says of how far it is frees nothing, however large the numbers.
func TestNeighboursCannotFree(t *testing.T) {
	t.Parallel()
	m := newMesh(1, 3, [][2]int{{0, 1}, {0, 2}}, 0)
	for m.send(Pair{0, 2}) {
	}
	r := m.engines[0]
	before := r.flows[2].bytes
	for _, has := range []uint64{1, Window, Window + 1, 1 << 40, ^uint64(0)} {
		r.Told(m.now, 0, Status{Pair: Pair{0, 2}, Has: has, Room: 1 << 40})
	}
	if r.flows[2].bytes != before || r.flows[2].acked != 0 {
		t.Errorf("%d bytes of %d are left", r.flows[2].bytes, before)
	}
	if s, ok := r.Next(m.now, 1); !ok || s.Number != 1 {
		t.Errorf("the other link sends %d, %v", s.Number, ok)
	}
}

// TestAcksArePaced: a destination that acknowledges without end makes nobody verify and pass on all of it, and what was
// passed over is asked for.
func TestAcksArePaced(t *testing.T) {
	t.Parallel()
	r := NewReliable(ReliableOptions{Nodes: 3, Links: 2, Budget: meshBudget})
	heard := 0
	for i := range 1000 {
		now := clock.Instant(time.Duration(i) * time.Millisecond)
		a := Ack{Pair: Pair{1, 2}, UpTo: uint64(i + 1)}
		if r.News(now, a, 1) {
			r.Acked(now, a, []byte("proof"), 1)
			heard++
		}
	}
	if heard != 40 || !r.Owes(1) || r.Owes(0) {
		t.Errorf("%d of 1000 are heard; the neighbour is told: %t", heard, r.Owes(1))
	}
}

// TestStatusesTakeTurns: pairs of which there is always something to tell do not keep a neighbour from hearing of
// others.
func TestStatusesTakeTurns(t *testing.T) {
	t.Parallel()
	r := NewReliable(ReliableOptions{Nodes: 9, Links: 1, Budget: meshBudget})
	heard := map[Pair]int{}
	for range 40 {
		for dest := 1; dest <= 8; dest++ {
			r.Wants(&Segment{Pair: Pair{0, dest}, Number: Window + 1}, 0) // too far ahead
		}
		for _, s := range r.Statuses(0, 2) {
			heard[s.Pair]++
		}
	}
	for dest := 1; dest <= 8; dest++ {
		if n := heard[Pair{0, dest}]; n != 10 {
			t.Errorf("of %d the neighbour hears %d times, want 10", dest, n)
		}
	}
}
