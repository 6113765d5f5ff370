package client_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
)

const (
	lanBound   = 476 * time.Millisecond // B with the preset lan
	localBound = 2 * time.Second
	shortTrip  = 2 * time.Millisecond
)

type replyFault func(*gatewaytest.Replica, *reply.Reply) bool // as OnReply

// busySetup describes a cluster under load. Zero values mean f = 1, 20 ms, shortTrip and lanBound.
type busySetup struct {
	f           int
	ordering    time.Duration // the time from a Submit's arrival to its execution
	trip, bound time.Duration
	earlier     group.Set // replicas that do not know Defer
	client      func(*client.Config)
}

// busyCluster has large ordinals, and a client whose home is r1. Its first repliers are r1 to r(f+1).
type busyCluster struct {
	*gatewaytest.Cluster
	t      *testing.T
	client *client.Client
	usual  time.Duration // the latency without faults
	fault  atomic.Pointer[replyFault]
}

func runBusy(t *testing.T, name string, s busySetup, test func(*testing.T, *busyCluster)) {
	s.f, s.ordering = max(1, s.f), max(20*time.Millisecond, s.ordering)
	s.trip, s.bound = max(shortTrip, s.trip), max(lanBound, s.bound)
	t.Run(name, func(t *testing.T) {
		network := memnet.New()
		network.Latency = s.trip / 2
		vtime.TestOn(t, network, func(t *testing.T) {
			c := &busyCluster{t: t, usual: s.ordering + s.trip}
			c.Cluster = gatewaytest.New(t, group.MustNew(s.f, 0), func(id group.ID, cfg *gateway.Config) {
				if cfg.LatencyBound = s.bound; !s.earlier.Has(id) {
					cfg.Idle = gateway.NewIdle(t.Context(), 1)
				}
			})
			for _, r := range c.Replicas {
				r.OnSubmit = func(wire.Update) error { vtime.Elapse(s.ordering); return nil }
				r.OnReply = func(p *reply.Reply) bool {
					p.Index = 100
					fault := c.fault.Load()
					return fault == nil || (*fault)(r, p)
				}
			}
			cfg := configOf(c.Cluster, "alice")
			if cfg.Retry = 0; s.client != nil {
				s.client(&cfg)
			}
			c.client = dial(t, cfg)
			all(t, c.client)
			c.submit(3)
			test(t, c)
			vtime.Elapse(copyTimeout) // delayed results
		})
	})
}

func (c *busyCluster) set(fault replyFault) { c.fault.Store(&fault) }

// corrupt gives a fault to the repliers other than home.
func (c *busyCluster) corrupt(fault replyFault) {
	c.set(func(r *gatewaytest.Replica, p *reply.Reply) bool {
		return r.ID == 1 || int(r.ID) > c.Group.F()+1 || fault(r, p)
	})
}

// busyRun is the cost of some updates.
type busyRun struct {
	slow           int           // updates that took over twice the usual latency
	longest, extra time.Duration // extra is the total beyond the usual latency
	writes         float64       // results per update that a replica did not defer
}

// submit submits updates one after another.
func (c *busyCluster) submit(count int, opts ...client.Option) (run busyRun) {
	written := func() (sum uint64) {
		for _, r := range c.Replicas {
			sum += r.Stats().Replies - r.Stats().Deferred
		}
		return sum
	}
	before := written()
	for range count {
		began := time.Now()
		if r, err := c.client.Submit(c.t.Context(), []byte("x"), opts...); err != nil || string(r.Value[:4]) != "ok:x" {
			c.t.Fatalf("%.20q: %v", r.Value, err)
		}
		took := time.Since(began)
		if run.longest, run.extra = max(run.longest, took), run.extra+took-c.usual; took > 2*c.usual {
			run.slow++
		}
	}
	run.writes = float64(written()-before) / float64(count)
	return run
}

func mute(*gatewaytest.Replica, *reply.Reply) bool { return false }

func lateBy(d time.Duration) replyFault {
	return func(r *gatewaytest.Replica, p *reply.Reply) bool { return delay(r, p, d) }
}

func TestOnlyRepliersWriteAtOnce(t *testing.T) {
	for name, tc := range map[string]struct {
		busySetup
		fault  replyFault
		opts   []client.Option
		writes float64
	}{
		"four":            {writes: 2},
		"seven":           {busySetup: busySetup{f: 2}, writes: 3},
		"slow, with lan":  {busySetup: busySetup{ordering: 500 * time.Millisecond}, writes: 4},
		"slow, local":     {busySetup: busySetup{ordering: 500 * time.Millisecond, bound: localBound}, writes: 2},
		"between sites":   {busySetup: busySetup{trip: 100 * time.Millisecond}, writes: 4},
		"earlier release": {busySetup: busySetup{earlier: group.SetOf(4)}, writes: 3},
		"urgent":          {opts: []client.Option{client.Urgent()}, writes: 4},
		"signed replies":  {busySetup: busySetup{client: func(c *client.Config) { c.SignedReplies = true }}, writes: 4},
		"light load": {writes: 4,
			fault: func(_ *gatewaytest.Replica, p *reply.Reply) bool { p.Index = 1; return true }},
		"results of 2 KiB": {writes: 4, fault: func(_ *gatewaytest.Replica, p *reply.Reply) bool {
			p.Result = append(p.Result, make([]byte, 2<<10)...)
			return true
		}},
	} {
		runBusy(t, name, tc.busySetup, func(t *testing.T, c *busyCluster) {
			if tc.fault != nil {
				c.set(tc.fault)
			}
			run := c.submit(100, tc.opts...)
			most := tc.writes + 0.4 + float64(len(tc.opts)) // full buffers, and the answers to copies
			if run.writes < tc.writes-0.2 || run.writes > most || run.extra > 0 {
				t.Errorf("%+v, want %v writes and no delay", run, tc.writes)
			}
		})
	}
}

func TestFaultyReplierDelaysOnce(t *testing.T) {
	const usual = 22 * time.Millisecond
	for name, fault := range map[string]replyFault{
		"mute":                  mute,
		"just before the timer": lateBy(usual * 19 / 10),
		"just after the timer":  lateBy(2*usual + shortTrip/2),
		"false":                 func(_ *gatewaytest.Replica, p *reply.Reply) bool { p.Result = nil; return true },
	} {
		for _, f := range []int{1, 2} {
			runBusy(t, fmt.Sprint(name, ", f=", f), busySetup{f: f}, func(t *testing.T, c *busyCluster) {
				c.corrupt(fault)
				run := c.submit(50)
				if run.slow != 1 || run.longest > 3*usual+shortTrip || run.writes > float64(f)+1.5 {
					t.Errorf("%+v, want one slow update", run)
				}
			})
		}
	}
}

// Disconnecting ends the wait before the timer does, and clears no record.
func TestReplierThatDisconnectsDelaysOnce(t *testing.T) {
	runBusy(t, "r2", busySetup{}, func(t *testing.T, c *busyCluster) {
		c.corrupt(mute)
		reconnected := make(chan struct{})
		time.AfterFunc(c.usual*22/10, func() {
			defer close(reconnected)
			c.Replicas[1].Close()
		})
		if run := c.submit(1); run.longest > c.usual*22/10+2*shortTrip {
			t.Errorf("%+v: the client has waited for its timer", run)
		}
		<-reconnected
		c.Replicas[1].Start(t)
		all(t, c.client)
		if run := c.submit(100); run.extra > 0 {
			t.Errorf("%+v after it has reconnected", run)
		}
	})
}

// A replier that stays below twice the usual latency earns no strike, but its lag adds up.
func TestSlowReplierIsReplaced(t *testing.T) {
	runBusy(t, "r2", busySetup{}, func(t *testing.T, c *busyCluster) {
		c.corrupt(lateBy(c.usual * 9 / 10))
		if run := c.submit(200); run.extra > copyTimeout/2+c.usual {
			t.Errorf("%+v, want a total delay of half the retry interval", run)
		}
	})
}

// r2 is mute, and the other replier, r1, answers only after the replicas that the timer has asked.
func TestMuteReplierBesideASlowOneIsReplaced(t *testing.T) {
	runBusy(t, "r2", busySetup{}, func(t *testing.T, c *busyCluster) {
		c.set(func(r *gatewaytest.Replica, p *reply.Reply) bool {
			return r.ID > 2 || r.ID == 1 && delay(r, p, 20*c.usual)
		})
		if run := c.submit(200); run.slow > 3 {
			t.Errorf("%+v, want at most three slow updates", run)
		}
	})
}

// On busy CPUs, correct repliers accumulate lag and strikes. Neither must give a mute one many further turns.
func TestMuteReplierGetsNoCredit(t *testing.T) {
	for name, tc := range map[string]struct{ strikes, slow int }{"for lag": {0, 1}, "for strikes": {30, 2}} {
		runBusy(t, name, busySetup{ordering: 100 * time.Millisecond}, func(t *testing.T, c *busyCluster) {
			c.set(func(r *gatewaytest.Replica, p *reply.Reply) bool { // rarely, or it would be the usual latency
				return r.ID == 2 || p.Seq%4 != 0 || delay(r, p, c.usual*3/2)
			})
			c.submit(4 * tc.strikes)
			c.set(func(r *gatewaytest.Replica, p *reply.Reply) bool {
				return r.ID != 2 && delay(r, p, rand.N(c.usual*9/10))
			})
			if run := c.submit(600); run.slow > tc.slow {
				t.Errorf("%+v, want at most %d slow updates", run, tc.slow)
			}
		})
	}
}

// r2 is a mute replier, and r7 is a standby.
func TestFalseResultExcusesNoOtherReplica(t *testing.T) {
	runBusy(t, "f=2", busySetup{f: 2}, func(t *testing.T, c *busyCluster) {
		c.set(func(r *gatewaytest.Replica, p *reply.Reply) bool {
			if r.ID == 7 {
				p.Result = make([]byte, 2<<10) // too large to be deferred
			}
			return r.ID != 2
		})
		if run := c.submit(50); run.slow != 1 {
			t.Errorf("%+v, want one slow update", run)
		}
	})
}

func TestMuteReplierDoesNotReplaceALostReplica(t *testing.T) {
	runBusy(t, "r4", busySetup{ordering: 100 * time.Millisecond}, func(t *testing.T, c *busyCluster) {
		c.set(func(r *gatewaytest.Replica, p *reply.Reply) bool {
			return r.ID != 2 && delay(r, p, time.Duration(r.ID/3)*c.usual/2)
		})
		c.submit(1)
		c.Replicas[3].Close()
		if run := c.submit(200); run.slow != 0 {
			t.Errorf("%+v, want no second slow update", run)
		}
	})
}

// r2 is mute. r3 knows results early, as a leader does, so correct repliers look slow although no update is late.
func TestEarlyResultsEarnNoFurtherTurn(t *testing.T) {
	runBusy(t, "f=2", busySetup{f: 2}, func(t *testing.T, c *busyCluster) {
		const slower = 30 * time.Millisecond
		c.usual += slower
		c.set(lateBy(slower))
		c.submit(50)
		c.set(func(r *gatewaytest.Replica, p *reply.Reply) bool {
			return r.ID == 3 || r.ID != 2 && delay(r, p, slower)
		})
		if run := c.submit(100); run.slow != 1 {
			t.Errorf("%+v, want one slow update", run)
		}
	})
}

// r2 delays its results, except those of its own trials.
func TestSlowReplierWinsNoTrial(t *testing.T) {
	runBusy(t, "r2", busySetup{}, func(t *testing.T, c *busyCluster) {
		var atHome, onTrial atomic.Uint64 // the last number that each has received
		for i, last := range []*atomic.Uint64{&atHome, &onTrial} {
			c.Replicas[i].OnSubmit = func(u wire.Update) error {
				last.Store(u.Seq)
				vtime.Elapse(c.usual - shortTrip)
				return nil
			}
		}
		c.corrupt(func(r *gatewaytest.Replica, p *reply.Reply) bool {
			return p.Seq == onTrial.Load() || delay(r, p, c.usual*9/10)
		})
		for i := range 100 {
			if c.submit(1); atHome.Load() < onTrial.Load() {
				t.Fatalf("update %d went to r2 instead of home", i)
			}
		}
		if onTrial.Load() == 0 {
			t.Error("r2 had no trial")
		}
	})
}

// Three times the usual latency would exceed the bound of lan.
func TestMuteReplierKeepsTheBound(t *testing.T) {
	runBusy(t, "r2", busySetup{ordering: 180 * time.Millisecond}, func(t *testing.T, c *busyCluster) {
		c.corrupt(mute)
		if run := c.submit(10); run.slow != 1 || run.longest > lanBound {
			t.Errorf("%+v, want one slow update within %v", run, lanBound)
		}
	})
}

func TestMuteReplierDoesNotDelayAPressingUpdate(t *testing.T) {
	runBusy(t, "urgent", busySetup{}, func(t *testing.T, c *busyCluster) {
		c.corrupt(mute)
		if run := c.submit(1, client.Urgent()); run.extra > 0 {
			t.Errorf("%+v", run)
		}
	})
	runBusy(t, "short deadline", busySetup{}, func(t *testing.T, c *busyCluster) {
		c.corrupt(mute)
		ctx, cancel := context.WithTimeout(t.Context(), c.usual*3/2)
		defer cancel()
		if _, err := c.client.Submit(ctx, []byte("x")); err != nil {
			t.Error(err)
		}
	})
}

func TestDeferredResultsThatDiffer(t *testing.T) {
	runBusy(t, "all", busySetup{}, func(t *testing.T, c *busyCluster) {
		c.set(func(r *gatewaytest.Replica, p *reply.Reply) bool { p.Result = []byte{byte(r.ID)}; return true })
		if r, err := c.client.Submit(t.Context(), []byte("x")); !errors.Is(err, client.ErrResultsDiffer) {
			t.Errorf("%q: %v", r.Value, err)
		}
	})
}
