package bridge

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/cmd/internal/classic"
	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/primetest"
)

// A master asks for a transfer at its first event. In an idle system, the daemon's own request has been ordered by
// then, so the restart takes two requests instead of one.
func TestRestartsKeepTheState(t *testing.T) {
	for k := range 2 {
		for _, idle := range []time.Duration{0, time.Second} {
			t.Run(fmt.Sprintf("k=%d,idle=%v", k, idle), func(t *testing.T) {
				simulate(t, 1, k, func(w *world) { w.checkRestarts(idle) })
			})
		}
	}
}

// checkRestarts restarts each master and daemon. The client is idle for the given time after a master's restart.
func (w *world) checkRestarts(idle time.Duration) {
	for _, id := range w.all {
		w.awaitRequestBudget(id)
		w.restartMaster(id)
		pass(idle)
		w.step(w.seq+1, w.all...)
		w.awaitRequestBudget(id)
		w.restartDaemon(id, io.Discard)
		w.step(w.seq+1, w.all...)
	}
	w.awaitRequestBudget(1, 2)
	w.restartMaster(1)
	w.restartDaemon(2, io.Discard)
	w.step(w.seq+1, w.all...)
	for _, d := range w.daemons {
		if len(d.Troubles()) > 0 || d.snapshot().String() != w.daemons[1].snapshot().String() {
			w.t.Errorf("r%d has another state, or warnings: %v", d.Self, d.Troubles())
		}
	}
}

// awaitRequestBudget passes time until the rate limit allows each replica two requests: one for a restart, and one that
// may be in flight. TestRefusedRequestIsRetried covers restarts beyond the limit.
func (w *world) awaitRequestBudget(ids ...int) {
	w.t.Helper()
	limited := func(id int) bool {
		d := w.daemons[id]
		d.mu.Lock()
		defer d.mu.Unlock()
		copied := d.state.Members[id].Requests
		return !copied.take(time.Now().UnixNano(), requestBurst-1, requestInterval)
	}
	for end := time.Now().Add(2 * minRound); slices.ContainsFunc(ids, limited); w.settle() {
		if time.Now().After(end) {
			w.t.Fatalf("the requests of replicas %v stay at the rate limit", ids)
		}
	}
}

//make:test-slow
func TestResetWhenAQuorumHasNoState(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 0, func(w *world) {
		before := w.master(4).resets
		w.locked(func() { w.masters = map[int]*master{4: w.masters[4]} })
		for id := 1; id <= 3; id++ {
			if w.master(4).resets != before {
				w.t.Fatalf("reset after %d restarts", id-1)
			}
			w.restartMaster(id)
			pass(time.Minute)
		}
		w.step(1, w.all...)
		for _, id := range w.all { // needs that were in flight during the reset
			w.order(id, note{need, nonce(), 1}.encode())
		}
		w.step(2, w.all...)
		for _, id := range w.all {
			w.restartDaemon(id, io.Discard)
		}
		pass(time.Minute)
		w.step(1, w.all...)
	})
}

// TestMastersStartLate: a reset before the masters run would leave too few for a transfer, and for another reset.
//
//make:test-slow
func TestMastersStartLate(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 0, func(w *world) {
		_ = w.daemons[4].Close()
		w.locked(func() { w.masters = map[int]*master{1: w.masters[1]} })
		for id := 1; id <= 3; id++ {
			w.restartDaemon(id, io.Discard)
		}
		pass(time.Minute)
		w.restartMaster(2)
		w.restartMaster(3)
		pass(time.Minute)
		w.step(1, 1, 2, 3)
	})
}

//make:test-slow
func TestPartition(t *testing.T) {
	skipIfShort(t)
	for _, checkpoint := range []bool{false, true} {
		t.Run(fmt.Sprint("checkpoint=", checkpoint), func(t *testing.T) {
			simulate(t, 1, 0, func(w *world) {
				w.locked(func() { w.cut = 4 })
				w.step(2, 1, 2, 3)
				if checkpoint {
					if err := w.daemons[4].Restore(w.daemons[1].snapshot()); err != nil {
						w.t.Fatal(err)
					}
					w.daemons[4].next.Store(w.daemons[1].next.Load())
				}
				w.locked(func() { w.cut = 0 })
				w.step(3, w.all...)
				pass(minRound)
				w.step(4, w.all...)
				if w.master(4).mute || len(w.daemons[4].Troubles()) > 0 {
					w.t.Errorf("the master does not answer clients: %v", w.daemons[4].Troubles())
				}
			})
		})
	}
}

//make:test-slow
func TestByzantineNotesAreLimited(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 0, func(w *world) {
		_ = w.daemons[4].Close()
		before, start := w.master(1), time.Now()
		for round := range 12 {
			for i := range 200 {
				w.order(4, note{kind(i % 7), nonce(), uint64(i % 40)}.encode(), note{need, nonce(), 1}.encode())
			}
			if round%4 == 0 {
				w.restartMaster(2 + round/4%2)
			}
			w.step(w.seq+1, 1, 2, 3)
		}
		const forRestarts = 3 * 2
		refreshes := 3 * (1 + int(time.Since(start)/minRound))
		most := requestBurst + int(time.Since(start)/requestInterval) + forRestarts + refreshes
		if m := w.master(1); m.resets != before.resets || m.transfers-before.transfers > most {
			w.t.Errorf("%d resets and %d transfers", m.resets-before.resets, m.transfers-before.transfers)
		}
		if got := w.daemons[1].Troubles(); len(got) != 1 || !strings.Contains(got[0].Text, "differ at r4,") {
			w.t.Errorf("warnings: %v", got)
		}
	})
}

//make:test-slow
func TestByzantineUpdatesAreLimited(t *testing.T) {
	skipIfShort(t)
	simulateVersion(t, 1, 0, classic.ResetFilter, func(w *world) {
		before := w.master(1)
		forged := signed(ipc.Event{Sender: client, Incarnation: 9, Seq: 99})
		forged[0]++
		w.order(4, forged, forged[:200], nil, signed(ipc.Reset.From(4)), signed(ipc.Transfer.From(4)))
		pass(time.Second)
		if m := w.master(1); m.updates != before.updates || m.transfers != before.transfers || m.at == before.at {
			w.t.Errorf("invalid updates did not become no-ops: %+v", m)
		}
		old, own := signed(ipc.Event{Sender: client, Incarnation: 1, Seq: 1}), signed(ipc.Event{Sender: 4, Seq: 1})
		w.order(4, append(slices.Repeat([][]byte{old}, 2*ownBurst), own)...)
		if pass(time.Second); w.master(1).updates-before.updates != ownBurst {
			w.t.Errorf("%d updates were delivered, want %d", w.master(1).updates-before.updates, ownBurst)
		}
		w.step(2, 1, 2, 3)
	})
}

//make:test-slow
func TestRefusedRequestIsRetried(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 0, func(w *world) {
		for range requestBurst + 1 {
			w.restartMaster(2)
			pass(time.Second)
		}
		if got := w.daemons[2].Troubles(); len(got) != 1 || got[0].Name != troubleState {
			w.t.Errorf("warnings: %v", got)
		}
		pass(requestInterval)
		w.step(2, w.all...)
	})
}

//make:test-slow
func TestStoppedApplicationBlocksNothing(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 0, func(w *world) {
		for lost, events := range []int{queueLength / 2, 2 * queueLength} {
			resets, stopped := w.master(4).resets, make(chan struct{})
			w.locked(func() { w.masters[4].stopped = stopped })
			end := w.order(1, make([][]byte, events)...)
			if w.step(w.seq+1, 1, 2, 3); w.daemons[4].next.Load() < end {
				w.t.Error("delivery is blocked")
			}
			close(stopped)
			if w.step(w.seq+1, w.all...); w.master(4).resets != resets+lost {
				w.t.Errorf("%d resets after %d events", w.master(4).resets-resets, events)
			}
		}
	})
}

func TestRefusedUpdatesAreRetriedInOrder(t *testing.T) {
	simulate(t, 1, 0, func(w *world) {
		w.daemons[1].refusals.Store(20)
		for range 10 {
			w.submit(1)
		}
		w.step(12, 1)
	})
}

func TestBadDatagramsAreCounted(t *testing.T) {
	simulate(t, 1, 0, func(w *world) {
		var log bytes.Buffer
		w.restartDaemon(1, &log)
		w.step(2, 1)
		for _, datagram := range slices.Repeat([][]byte{nil, signed(ipc.Reset.From(client)),
			signed(ipc.Transfer.From(2)), signed(ipc.Event{Sender: 200}), signed(ipc.Event{Sender: client, Seq: 9})}, 50) {
			w.inputs[1] <- datagram
		}
		w.step(3, 1)
		_ = w.daemons[1].Close()
		registry := prometheus.NewRegistry()
		registry.MustRegister(w.daemons[1].dropped)
		families, err := registry.Gather()
		if err != nil {
			w.t.Fatal(err)
		}
		want := map[string]float64{droppedMalformed: 150, droppedSignature: 50, droppedOld: 50}
		for _, m := range families[0].Metric {
			if m.Counter.GetValue() != want[m.Label[0].GetValue()] {
				w.t.Errorf("got %v, want %v", m, want)
			}
		}
		if strings.Count(log.String(), "dropped a datagram") != len(want) {
			w.t.Errorf("want one line per reason:\n%s", &log)
		}
	})
}

func TestOrdinalsDoNotWrap(t *testing.T) {
	s := state{Position: ipc.Position{Ordinal: packedFrom - 2, Index: 1, Total: 1}}
	for range packedEvents + 2 {
		before := s.Position
		if s.advance(app.Record{Index: 1, Total: 1}); !follows(before, s.Position) {
			t.Fatalf("%v after %v", s.Position, before)
		}
	}
	if s.Position.Ordinal != packedFrom+1 {
		t.Errorf("reached %v", s.Position)
	}
}

// TestRealReplicas runs the masters on a real cluster. Only one replica at a time is faulty.
func TestRealReplicas(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for the pauses around resets")
	}
	t.Parallel()
	s := newSite(t, 1, 0)
	c := primetest.New(t, func(id int, _ string) (*Bridge, error) { return s.newBridge(id, io.Discard), nil },
		primetest.WithReplicasSubmit(),
		primetest.WithConfig(func(c *config.Cluster, _ *config.Node) { c.ApplicationVersion = classic.Secure }))
	ready := func(ids ...int) {
		t.Helper()
		c.Wait("the masters to have the state", func() bool {
			return !slices.ContainsFunc(ids, func(id int) bool {
				b := c.App(id)
				b.mu.Lock()
				defer b.mu.Unlock()
				return !b.hasState() || b.out.conn.Replaced()
			})
		})
	}
	step := func(ids ...int) {
		t.Helper()
		ready(ids...)
		s.submit(ids...)
		c.Wait("the masters to agree", func() bool { return s.disagreement(s.seq, ids...) == "" })
	}
	for _, id := range c.IDs() {
		s.serve(c.App(id), c.Replica(id))
	}
	step(1, 2, 3, 4)
	c.Checkpoint()
	c.Kill(1)
	step(2, 3, 4)
	c.Restart(1)
	s.serve(c.App(1), c.Replica(1))
	step(1, 2, 3, 4)
	s.restartMaster(2)
	step(1, 2, 3, 4)
	c.Isolate(3)
	step(1, 2, 4)
	c.Heal()
	step(1, 2, 3, 4)
	c.Attack(4, "equivocate")
	s.submit(1, 2, 3, 4)
	step(1, 2, 3)
}
