package epochs

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/kernel"
	"github.com/primebft/prime/internal/sim/simtest"
)

var batchSeeds = flag.Uint64("batch-seeds", 40, "number of seeds in TestSignedBatches")

// batchClients are two clients that sign batches. The correct one retries parts of its batches at other replicas. The
// Byzantine one signs overlapping batches with different payloads, some of them too large or too far ahead.
type batchClients struct {
	sim     *simulation
	last    uint64
	signed  map[string]bool
	members int // executed updates that had no signature of their own
}

var correctClient, byzantineClient = kernel.ClientID(3000), kernel.ClientID(3001)

func nameOf(u *wire.Update) string { return fmt.Sprint(u.Client, u.Seq, " ", string(u.Payload)) }

func (c *batchClients) batch(client wire.ClientID, first uint64, count int) (b wire.Batch) {
	for i := range count {
		b = append(b, wire.Update{Client: client, Seq: first + uint64(i), Payload: kernel.Payload(c.sim.Rand, 40)})
		c.signed[nameOf(&b[i])] = true
	}
	return b
}

func (c *batchClients) submit() {
	s, rng := c.sim, c.sim.Rand
	if !s.FaultPhase() && s.changesDone() {
		return
	}
	s.After(kernel.Span(rng, 0, 200*time.Millisecond), c.submit)
	if slices.ContainsFunc(s.clients.all[0].open, func(a *request) bool { // a correct client stays within its window
		return a.update.Client == correctClient && c.last-a.update.Seq > uint64(s.newest.Cluster.Limits.SessionWindow/2)
	}) {
		return
	}
	home := kernel.Choose(rng, s.newest.machines...)
	for range 1 + rng.IntN(4) { // together they can exceed a request
		b := c.batch(correctClient, c.last+1, 2+rng.IntN(6))
		c.last += uint64(len(b))
		for _, u := range b { // the run does not end before they are executed
			s.clients.all[0].open = append(s.clients.all[0].open, &request{u, s.Now})
		}
		home.submit(b...)
		c.retry(b)
	}
	first := kernel.Choose(rng, c.last, c.last, c.last, 1<<62) - rng.Uint64N(8)
	for range 3 {
		kernel.Choose(rng, s.newest.machines...).submit(c.batch(byzantineClient, first+rng.Uint64N(3), 1+rng.IntN(10))...)
	}
}

// retry submits a part of a batch again, and repeats that until all members are executed.
func (c *batchClients) retry(b wire.Batch) {
	s := c.sim
	s.within(150*time.Millisecond, func() {
		from := s.Rand.IntN(len(b))
		kernel.Choose(s.Rand, s.newest.machines...).submit(kernel.Choose(s.Rand, b, b[from:], b[:from+1])...)
		if slices.ContainsFunc(s.clients.all[0].open, func(a *request) bool {
			return a.update.Client == correctClient && a.update.Seq-b[0].Seq < uint64(len(b))
		}) {
			c.retry(b)
		}
	})
}

func (c *batchClients) executed(u *wire.Update) {
	if u.Client != correctClient && u.Client != byzantineClient {
		return
	}
	if !c.signed[nameOf(u)] {
		c.sim.Fatalf("update %d is executed with a payload that its client did not sign", u.Seq)
	}
	if !u.Signed() {
		c.members++
	}
}

// TestSignedBatches runs batches through retries, crashes and epoch changes, beside a Byzantine origin and client. The
// checkers of every run demand that no update is executed twice, that peers accept every request of a correct origin,
// and that in the end each correct origin has an update executed within the latency bound.
func TestSignedBatches(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	members, epochs, starts := 0, 0, 0
	for seed := uint64(1); seed <= *batchSeeds; seed++ {
		p := drawPlan(seed)
		p.first.Rules, p.first.F, p.first.K, p.byzantine = config.NewestRules, 1, 0, 1
		p.first.Secure(append(clientKeys(), correctClient, byzantineClient)...)
		p.changes, p.stableAt, p.pause = 1, clock.Instant(400*time.Millisecond), 100*time.Millisecond
		p.attacks = []string{"alter-batches", []string{"agree", "hide", "equivocate", "replay"}[seed%4]}
		s := newSimulation(&Options{Seed: seed}, p)
		c := &batchClients{sim: s, last: uint64(s.Calendar()) / 1000, signed: map[string]bool{}}
		p.executed = c.executed
		s.After(0, c.submit)
		s.run()
		report := s.result()
		if report.Violation != nil {
			t.Errorf("seed %d, %s at %v: %s", seed, report.Cluster, report.Violation.At, report.Violation.What)
		} else if report.Epochs == 0 || report.Held == 0 {
			t.Errorf("too little happens: %+v", report)
		}
		members, epochs, starts = members+c.members, epochs+report.Epochs, starts+report.Starts
	}
	t.Logf("%d updates executed under another's signature, %d epoch changes, %d starts", members, epochs, starts)
	if members < 10*int(*batchSeeds) {
		t.Error("too few batches are executed")
	}
}
