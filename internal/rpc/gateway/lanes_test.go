package gateway

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

func testLanes() *lanes {
	q := &lanes{}
	q.init(&Config{ClientBytes: 1 << 20, AllClientBytes: 1 << 20, UpdateBytes: 1000, Patience: time.Second})
	return q
}

// TestSharesShrink: the more lanes there are, the less each may have, but always two updates.
func TestSharesShrink(t *testing.T) {
	t.Parallel()
	q := testLanes()
	for i := range 2000 {
		want := max(2*laneCost(1, 1000), (1<<20)/(i+1))
		q.join(wire.ClientID{byte(i), byte(i >> 8)})
		if have := q.bound(); have != want {
			t.Fatalf("%d lanes: %d bytes, want %d", i+1, have, want)
		}
	}
}

func TestFullLaneDelaysAndThenRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := testLanes().join(wire.ClientID{})
		nop := func() {}
		l.reserve(1<<20, true, nop)
		time.AfterFunc(time.Second, func() { l.release(1, true) })
		time.AfterFunc(2*time.Second, func() { l.release(1, true) })
		got := [...]clientwire.Why{l.reserve(1, true, nop), l.reserve(1, true, nop), l.reserve(1, false, nop)}
		if got != [...]clientwire.Why{0, clientwire.Overloaded, 0} {
			t.Errorf("refusals: %v", got)
		}
		l.q.leave(l)
		if l.release(1<<20, false); len(l.q.byClient)+l.q.queued() != 0 {
			t.Error("the lane outlives its client and its updates")
		}
	})
}

func TestSessionsOfOneKeyKeepTheirOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, served := testLanes().join(wire.ClientID{}), make(chan int, 2)
		defer l.q.close()
		l.reserve(1<<20-500, false, nil)
		for _, cost := range []int{1000, 300} {
			go func() {
				l.reserve(cost, false, func() {})
				served <- cost
			}()
			synctest.Wait()
		}
		for _, want := range []int{1000, 300} {
			l.release(500, true)
			if got := <-served; got != want {
				t.Fatalf("a batch of %d bytes was served before that of %d", got, want)
			}
		}
	})
}
