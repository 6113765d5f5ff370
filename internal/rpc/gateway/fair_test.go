package gateway

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/wire"
)

func testQueue(most int) *fairQueue {
	q := &fairQueue{}
	q.init(&Config{ClientBytes: most, AllClientBytes: most, UpdateBytes: 1000})
	return q
}

func fill(t *testing.T, q *fairQueue, client byte, updates, size int) {
	t.Helper()
	l := q.join(wire.ClientID{client})
	for i := range updates {
		if !l.reserve(laneCost(1, size)) ||
			!l.push(wire.Batch{{Client: l.client, Seq: uint64(i), Payload: make([]byte, size)}}, nil) {
			t.Fatal("closed")
		}
	}
	q.leave(l)
}

// TestFairInBytes: of clients that always have something, none gets ahead of another by more than a quantum and an update,
// whatever the sizes of their updates.
func TestFairInBytes(t *testing.T) {
	t.Parallel()
	q := testQueue(1 << 30)
	sizes := []int{0, 100, 5000, 60_000}
	for i, size := range sizes {
		fill(t, q, byte(i), 4_000_000/(size+updateCost), size)
	}
	got := make([]int, len(sizes))
	for range 8000 {
		w, _ := q.pop()
		got[w.batch[0].Client[0]] += w.cost
		for i := range got {
			for j := range got {
				if got[i]-got[j] > 2*(quantum+sizes[i]+sizes[j]+2*updateCost) {
					t.Fatalf("client %d is ahead of client %d: %v", i, j, got)
				}
			}
		}
	}
}

// TestNewcomerIsNext: behind a full lane of another client an update waits for less than two quanta.
func TestNewcomerIsNext(t *testing.T) {
	t.Parallel()
	q := testQueue(1 << 20)
	fill(t, q, 1, 3000, 10)
	for range 1000 {
		q.pop()
	}
	fill(t, q, 2, 1, 10)
	for n := 1; ; n++ {
		w, _ := q.pop()
		if w.batch[0].Client[0] == 2 {
			return
		}
		if n > 2*quantum/(10+updateCost) {
			t.Fatalf("%d updates came before the newcomer's", n)
		}
	}
}

// TestQueueAgainstCount puts and takes at random: per client the order is kept, nothing is lost, and the charge is right.
func TestQueueAgainstCount(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 2))
	q := testQueue(1 << 30)
	var put, took [5]uint64
	waiting := 0
	for range 20_000 {
		c := rng.IntN(len(put))
		if waiting == 0 || rng.IntN(100) < 50 {
			l := q.join(wire.ClientID{byte(c)})
			size := rng.IntN(20_000)
			l.reserve(laneCost(1, size))
			l.push(wire.Batch{{Client: l.client, Seq: put[c], Payload: make([]byte, size)}}, nil)
			put[c]++
			waiting++
			q.leave(l)
			continue
		}
		var all []waitingBatch
		if rng.IntN(500) == 0 {
			all = q.stale(time.Now().Add(time.Hour))
		} else {
			w, _ := q.pop()
			all = append(all, w)
		}
		for _, w := range all {
			c := w.batch[0].Client[0]
			if w.batch[0].Seq != took[c] {
				t.Fatalf("client %d: update %d instead of %d", c, w.batch[0].Seq, took[c])
			}
			took[c]++
			waiting--
		}
	}
	for range waiting {
		q.pop()
	}
	if q.bytes != 0 || len(q.lanes) != 0 || len(q.turn) != 0 {
		t.Fatalf("%d bytes, %d lanes, %d turns are left", q.bytes, len(q.lanes), len(q.turn))
	}
}

// TestSharesShrink: the more lanes there are, the less each may have, but always two updates.
func TestSharesShrink(t *testing.T) {
	t.Parallel()
	q := testQueue(1 << 20)
	for i := range 2000 {
		want := max(2*(1000+updateCost), (1<<20)/(i+1))
		q.join(wire.ClientID{byte(i), byte(i >> 8)})
		if have := q.bound(); have != want {
			t.Fatalf("%d lanes: %d bytes, want %d", i+1, have, want)
		}
	}
}
