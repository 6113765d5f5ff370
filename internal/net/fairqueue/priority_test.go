package fairqueue

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// stream is a constant flow of messages of one source.
type stream struct {
	source, priority, size int
	bits                   float64 // per second
	next                   clock.Instant
}

// outcome is what became of a source's messages.
type outcome struct {
	bits  float64 // per second
	waits []time.Duration
}

func (o *outcome) percentile(p float64) time.Duration {
	slices.Sort(o.waits)
	return o.waits[int(float64(len(o.waits)-1)*p)]
}

// packet is what a link sends at once: between two of them a message by express may slip in.
const packet = 1400

// simulate runs streams over one link in virtual time.
func simulate(p *Priority, bits, seconds float64, streams []stream) []outcome {
	out := make([]outcome, p.o.Sources)
	born := map[ID]clock.Instant{}
	number := uint64(0)
	var large Message // being sent
	var left int
	end := clock.Instant(seconds * 1e9)
	for now := clock.Instant(0); now < end; {
		wake := end
		for i := range streams {
			s := &streams[i]
			for ; s.next <= now; s.next += clock.Instant(float64(s.size+Cost) * 8e9 / s.bits) {
				number++
				born[ID{Number: number}] = s.next
				p.Put(s.next, Message{Source: s.source, ID: ID{Number: number}, Priority: s.priority,
					Until: s.next.Add(5 * time.Second), Bytes: make([]byte, s.size)}, 1)
			}
			wake = min(wake, s.next)
		}
		sent := 0
		m, ok := p.Next(now, 0, true)
		if ok {
			sent = len(m.Bytes) + Cost
		} else {
			if left == 0 {
				if large, ok = p.Next(now, 0, false); ok {
					left = len(large.Bytes) + Cost
				}
			}
			sent = min(left, packet)
			left -= sent
			m, ok = large, sent > 0 && left == 0
		}
		if sent == 0 {
			now = wake
			continue
		}
		now += clock.Instant(float64(sent) * 8e9 / bits)
		if o := &out[m.Source]; ok {
			o.bits += float64(len(m.Bytes)+Cost) * 8 / seconds
			o.waits = append(o.waits, now.Sub(born[m.ID]))
		}
	}
	return out
}

// TestFloodAtTheHighestPriority: on a link of 10 Mbit/s, four sources send 10 Mbit/s each and call all of it
// most urgent. A correct source gets what it asks for up to its fair share, at whatever priority, and what it
// sends within its contract waits no longer than promised: a packet that is being sent, and a
// burst of everybody.
func TestFloodAtTheHighestPriority(t *testing.T) {
	t.Parallel()
	const link, sources = 10e6, 6
	contract := Contract{Rate: 1e5, Burst: 1500, Largest: packet}
	bound := time.Duration((packet + Cost + sources*1500) * 8 / link * 1e9)
	for _, c := range []struct {
		name     string
		priority int
		size     int
		flood    int
		offers   float64
		gets     float64
	}{
		{"a modest source", 5, 1000, 1400, 1.6e6, 1.6e6},
		{"tiny floods", 5, 1000, 100, 1.6e6, 1.6e6},
		{"large floods", 5, 1000, 60_000, 1.6e6, 1.6e6},
		{"at the lowest priority", 0, 1000, 1400, 1.6e6, 1.6e6},
		{"a greedy source gets its share", 3, 1000, 1400, 8e6, 2e6},
		{"within its contract", 9, 300, 60_000, 0.5e6, 0.5e6},
		{"within its contract, tiny floods", 9, 300, 60, 0.5e6, 0.5e6},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			p := NewPriority(PriorityOptions{Sources: sources, Budget: 256 << 10, Express: []Contract{contract}})
			streams := []stream{{source: 1, priority: c.priority, size: c.size, bits: c.offers}}
			for bad := 2; bad < sources; bad++ {
				streams = append(streams, stream{source: bad, priority: Priorities - 1, size: c.flood, bits: link})
			}
			got := simulate(p, link, 3, streams)
			if off := got[1].bits/c.gets - 1; math.Abs(off) > 0.03 {
				t.Errorf("the correct source gets %.2f Mbit/s, want %.2f", got[1].bits/1e6, c.gets/1e6)
			}
			if worst := got[1].percentile(1); c.priority == Priorities-1 && worst > bound {
				t.Errorf("within its contract a message waits %v, at most %v is promised", worst, bound)
			}
			for bad := 2; bad < sources; bad++ {
				if off := got[bad].bits/((link-got[1].bits)/4) - 1; math.Abs(off) > 0.1 {
					t.Errorf("source %d gets %.2f Mbit/s, more or less than the other floods", bad, got[bad].bits/1e6)
				}
			}
		})
	}
}

// TestOwnLeastUrgentGoes: a source whose room is full loses the oldest of its least urgent messages; nobody
// else loses anything.
func TestOwnLeastUrgentGoes(t *testing.T) {
	t.Parallel()
	const size = 1000 - Cost
	p := NewPriority(PriorityOptions{Sources: 2, Budget: 10_000, Express: make([]Contract, 2)})
	put := func(source, priority, number int, to Links) {
		p.Put(0, Message{source, ID{Number: uint64(number)}, priority, clock.Never, make([]byte, size)}, to)
	}
	put(0, 0, 100, 3)
	for i := range 10 {
		put(1, i/5*4, i, 3) // five at 0, five at 4
	}
	put(1, 2, 10, 1) // takes the place of the first, at one link
	put(1, 9, 11, 1)
	for i := range 12 {
		put(1, 9, 12+i, 1)
	}
	put(1, 8, 50, 1) // everything there is more urgent
	var got []int
	for m, ok := p.Next(0, 0, false); ok; m, ok = p.Next(0, 0, false) {
		got = append(got, int(m.ID.Number))
	}
	slices.Sort(got)
	if want := []int{14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 100}; !slices.Equal(got, want) {
		t.Errorf("the first link sends %v, want %v", got, want)
	}
	if p.Queued(1, 3) != 10_000 {
		t.Errorf("%d bytes wait for the second link", p.Queued(1, 3))
	}
	if c := p.Counts(1); c.Dropped != 15 || c.Sent != 10 || p.Counts(0).Dropped != 0 {
		t.Errorf("%+v", c)
	}
}

// TestWhatIsLateOrKnownIsNotSent: messages end with their time, and with a neighbour that has them.
func TestWhatIsLateOrKnownIsNotSent(t *testing.T) {
	t.Parallel()
	contract := Contract{Rate: 1e6, Burst: 1e6, Largest: 100}
	p := NewPriority(PriorityOptions{Sources: 1, Budget: 10_000, Express: []Contract{contract, {}}})
	for i := range 6 {
		p.Put(0, Message{0, ID{Number: uint64(i)}, 9 - i%2, clock.Instant(100 + i), make([]byte, 50)}, 3)
	}
	p.Known(0, ID{Number: 4}, 0)
	p.Known(0, ID{Number: 5}, 1)
	p.Known(0, ID{Number: 77}, 1)
	var got []int
	for link := range 2 {
		for _, express := range []bool{true, false} {
			for m, ok := p.Next(102, link, express); ok; m, ok = p.Next(102, link, express) {
				got = append(got, link*10+int(m.ID.Number))
			}
		}
	}
	if want := []int{3, 5, 14, 13}; !slices.Equal(got, want) {
		t.Errorf("sent %v, want %v", got, want)
	}
	remembered := len(p.waiting[0])
	if c := p.Counts(0); c != (Counts{Sent: 4, Spared: 2, Expired: 6}) || remembered != 0 || p.Queued(0, 3) != 0 {
		t.Errorf("%+v, %d are remembered", c, remembered)
	}
	p.Put(200, Message{0, ID{}, 0, clock.Never, make([]byte, 20_000)}, 3)
	p.Put(200, Message{0, ID{}, 0, clock.Never, make([]byte, 500)}, 3)
	if p.Queued(0, 1) != 500+Cost || p.Queued(0, 2) != 500+Cost {
		t.Errorf("%d and %d bytes wait", p.Queued(0, 1), p.Queued(0, 2))
	}
}
