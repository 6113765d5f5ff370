package gateway_test

import (
	"bytes"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
)

// putResults publishes the same result for count empty updates of a client.
func putResults(c *gatewaytest.Cluster, to *peer, first uint64, count int, result []byte) {
	batch := make([]reply.Reply, count)
	for i := range batch {
		key := reply.Key{Client: to.id, Seq: first + uint64(i)}
		batch[i] = reply.Reply{Key: key, Result: result, Payload: reply.Sum(nil)}
	}
	c.Replicas[0].Replies().Put(batch)
}

// subscribed returns a session that already receives its key's results.
func subscribed(t *testing.T, c *gatewaytest.Cluster, name string) *peer {
	p := enter(t, c, name, false)
	p.ping(1)
	p.pong(1)
	_ = p.conn.SetDeadline(time.Now().Add(time.Hour))
	return p
}

func TestQueuedResultIsSentOnceBeforeTheLastFrame(t *testing.T) {
	vtime.TestOn(t, memnet.New(), func(t *testing.T) {
		c := gatewaytest.New(t, one(), nil)
		p, result := subscribed(t, c, "alice"), bytes.Repeat([]byte("r"), 1<<20)
		putResults(c, p, 1, 8, result)
		p.submit(7, "")
		p.submit(7, "")
		c.Replicas[0].Replies().Refuse([]effect.Refusal{{Client: p.id, Seq: 8, Why: effect.Crowded}})
		<-time.After(time.Second)
		go c.Replicas[0].Move()
		<-time.After(time.Millisecond)
		for i := range uint64(8) {
			if r := p.reply(); r.Seq != i+1 || !bytes.Equal(r.Result, result) {
				t.Fatalf("reply %d has number %d and %d bytes", i+1, r.Seq, len(r.Result))
			}
		}
		if j := p.reject(); j.Code != clientwire.Stopping {
			t.Errorf("%+v", j)
		}
	})
}

// More clients wait for a result than the shared buffer holds. None is disconnected.
func TestResultsWaitForTheSharedBuffer(t *testing.T) {
	vtime.TestOn(t, memnet.New(), func(t *testing.T) {
		const limit = 4 << 20
		c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) { cfg.AllQueueBytes = limit })
		sizes := make(chan int, 8)
		for i := range cap(sizes) {
			p := subscribed(t, c, fmt.Sprint(i))
			putResults(c, p, 1, 1, make([]byte, 1e6))
			time.AfterFunc(time.Second, func() {
				_, body, _ := p.next()
				sizes <- len(body)
			})
		}
		if got := c.Replicas[0].UnsentBytes(); got > limit || got < limit/2 {
			t.Errorf("%d bytes wait, with a limit of %d", got, limit)
		}
		for range cap(sizes) {
			if size := <-sizes; size < 1e6 {
				t.Errorf("a client got %d bytes", size)
			}
		}
		<-time.After(time.Second)
		if got := c.Replicas[0].UnsentBytes(); got != 0 {
			t.Errorf("%d bytes are still charged", got)
		}
	})
}

// The result queue drops its oldest entries at its limit, and also serves the newest once the oldest is stale.
func TestLongResultQueue(t *testing.T) {
	vtime.TestOn(t, memnet.New(), func(t *testing.T) {
		const count, size = 6000, 2 << 10
		c := gatewaytest.New(t, one(), nil)
		p, began := subscribed(t, c, "alice"), time.Now()
		putResults(c, p, 1, count, make([]byte, size))
		if got := c.Replicas[0].UnsentBytes(); got > 4200*(size+256) {
			t.Errorf("%d bytes wait", got)
		}
		for p.reply().Seq != count {
			<-time.After(20 * time.Millisecond)
		}
		if took := time.Since(began); took < 2*time.Second || took > 17*time.Second {
			t.Errorf("the newest result came after %v", took)
		}
	})
}

// Recent results alone could fill the connection. Stale ones get a fifth of its bytes whatever the sizes, in order.
func TestStaleAndRecentResultsShareTheConnection(t *testing.T) {
	const firstRecent, total = 1000, 10_000_000
	for _, size := range []struct{ stale, recent int }{{70e3, 70e3}, {250e3, 70e3}, {70e3, 250e3}} {
		vtime.TestOn(t, memnet.New(), func(t *testing.T) {
			c := gatewaytest.New(t, one(), nil)
			p := subscribed(t, c, "alice")
			putResults(c, p, 1, total/size.stale, make([]byte, size.stale))
			vtime.Elapse(3 * time.Second)
			putResults(c, p, firstRecent, total/size.recent, make([]byte, size.recent))
			stale, recent, lastStale := 0, 0, uint64(0)
			for stale+recent < total {
				r := p.reply()
				if r.Seq >= firstRecent {
					recent += len(r.Result)
					continue
				}
				if r.Seq != lastStale+1 {
					t.Fatalf("%v: result %d follows %d", size, r.Seq, lastStale)
				}
				lastStale = r.Seq
				if recent > 0 { // earlier ones were in the socket
					stale += len(r.Result)
				}
			}
			if percent := 100 * stale / total; percent < 17 || percent > 23 {
				t.Errorf("%v: stale results got %d%% of the bytes", size, percent)
			}
		})
	}
}

// Each caller calls again when it has its result. In the order of arrival, every call would take 10 s.
func TestCallersInALoopMeetTheDefaultTimeout(t *testing.T) {
	vtime.TestOn(t, memnet.New(), func(t *testing.T) {
		c := gatewaytest.New(t, one(), nil)
		p, result := subscribed(t, c, "alice"), make([]byte, 70e3)
		var began []time.Time
		call := func() {
			began = append(began, time.Now())
			putResults(c, p, uint64(len(began)), 1, result)
		}
		for range 100 {
			call()
		}
		for range 500 {
			if took := time.Since(began[p.reply().Seq-1]); took > 25*time.Second {
				t.Fatalf("a call took %v", took)
			}
			vtime.Elapse(100 * time.Millisecond)
			call()
		}
	})
}

// A client that asks faster than it reads is no longer read, and loses nothing.
func TestSlowReaderIsHeldBack(t *testing.T) {
	vtime.TestOn(t, memnet.New(), func(t *testing.T) {
		const repeats = 8000
		c := gatewaytest.New(t, one(), nil)
		p := subscribed(t, c, "alice")
		putResults(c, p, 1, 1, make([]byte, 1<<10))
		p.send(bytes.Repeat(clientwire.AppendSubmit(nil, &clientwire.Submit{Seq: 1}), repeats))
		<-time.After(5 * time.Second)
		if got := c.Replicas[0].UnsentBytes(); got < 4<<20 || got > 4<<20+2<<10 {
			t.Errorf("%d bytes wait, want 4 MiB and at most one reply more", got)
		}
		for range 1 + repeats {
			p.reply()
		}
	})
}

// Connections that fill the shared buffer neither disconnect a client with a burst, nor make it wait.
func TestFullBufferSparesPromptReader(t *testing.T) {
	vtime.TestOn(t, memnet.New(), func(t *testing.T) {
		c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) { cfg.AllQueueBytes = 16 << 20 })
		p, began := subscribed(t, c, "prompt"), time.Now()
		putResults(c, p, 1, 12, make([]byte, 400<<10))
		for i := range 6 {
			putResults(c, subscribed(t, c, fmt.Sprint(i)), 1, 2400, make([]byte, 1<<10))
		}
		for range 12 {
			p.reply()
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("the results took %v", took)
		}
	})
}

// Large results wait for a connection in the memory of the result cache.
func TestQueuedLargeResultsAreNotCopied(t *testing.T) {
	vtime.TestOn(t, memnet.New(), func(t *testing.T) {
		const count, size = 64, 64 << 10
		c := gatewaytest.New(t, one(), nil)
		p, result := subscribed(t, c, "alice"), make([]byte, size)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		putResults(c, p, 1, count, result)
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > count*size/2 {
			t.Errorf("queuing %d bytes of results allocated %d", count*size, allocated)
		}
		for range count {
			p.reply()
		}
	})
}
