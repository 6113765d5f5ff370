package node

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/vtime"
)

// timedApplication takes a fixed time for each call and for each update, and counts the updates of r2 and of others.
type timedApplication struct {
	perCall, perUpdate time.Duration
	correct, flooded   atomic.Int64
}

func (a *timedApplication) Deliver(batch []app.Record) [][]byte {
	vtime.Elapse(a.perCall + a.perUpdate*time.Duration(len(batch)))
	for _, r := range batch {
		if r.Origin == 2 {
			a.correct.Add(1)
		} else {
			a.flooded.Add(1)
		}
	}
	return make([][]byte, len(batch))
}

// TestOriginsShareTheApplication has r4 introduce updates without admission control for 20 s, beside r2.
func TestOriginsShareTheApplication(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	const ms = time.Millisecond
	for name, x := range map[string]sharing{
		"small requests": {perUpdate: 2 * ms, size: 160, requests: 200, rate: 200, lag: 2500 * ms},
		"full requests":  {perUpdate: 2 * ms, size: 1024, requests: 200, rate: 200, lag: 4000 * ms},
		"offers":         {perUpdate: 2 * ms, size: 160, requests: 200, offers: 1, rate: 200, lag: 2500 * ms},
		"a short burst":  {perUpdate: 2 * ms, size: 160, requests: 3, rate: 450, lag: 300 * ms},
		"a fixed delay":  {perCall: 1000 * ms, rate: 500, lag: 2100 * ms},
	} {
		t.Run(name, func(t *testing.T) { vtime.Test(t, x.run) })
	}
}

type sharing struct {
	perCall, perUpdate time.Duration
	size, requests     int           // of r4, which sends ten requests per second
	offers             int64         // their NotBefore
	rate               int           // updates per second of r2
	lag                time.Duration // the longest that these may wait, in the second half
}

func (x sharing) run(t *testing.T) {
	c := newCluster(t, 1, 0, testcluster.Unsigned) // r4 invents a client
	var a *timedApplication
	for id := 1; id <= 3; id++ {
		a = &timedApplication{perCall: x.perCall, perUpdate: x.perUpdate}
		c.open(id, a, Options{})
	}
	send, lag := c.impersonate(4, c.nodes[0].keyring), time.Duration(0)
	vtime.Elapse(time.Second)
	for tick := range 200 {
		for range x.rate / 10 {
			if err := c.nodes[1].Submit(c.update(2, nil)); err != nil {
				t.Fatal(err)
			}
		}
		if tick < x.requests {
			m := &wire.PreorderRequest{Seq: uint64(tick + 1), NotBefore: x.offers}
			for k := range x.size {
				m.Updates = append(m.Updates, wire.Update{Client: wire.ClientID{4}, Seq: uint64(tick*x.size + k + 1)})
			}
			send(m, 1, 2, 3)
		}
		if vtime.Elapse(100 * time.Millisecond); tick >= 100 {
			lag = max(lag, time.Duration(int64(c.seqs[1])-a.correct.Load())*time.Second/time.Duration(x.rate))
		}
	}
	t.Logf("executed %d updates of r2, which waited up to %v, and %d of r4", a.correct.Load(), lag, a.flooded.Load())
	if lag > x.lag {
		t.Errorf("the updates of r2 wait for longer than %v", x.lag)
	}
	if a.flooded.Load() < int64(min(x.size*x.requests, 2000)) {
		t.Error("r4 does not get its share")
	}
	if view := c.nodes[1].Status().View; view != 1 {
		t.Errorf("the correct leader is replaced: view %d", view)
	}
}
