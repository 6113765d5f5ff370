package soak

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/check"
	"github.com/primebft/prime/internal/sim/kernel"
)

// These tests run durable replicas with the limits of a new cluster and the preset lan. They measure plain virtual
// time, without the allowances of the checker. By default, the history and the distance of checkpoints are small.

var fullHistory = flag.Bool("full-history", false, "exhaust the history of a new cluster, which takes about a minute")

// plain is a simulation without random faults. Its last replica is Byzantine, and does not lead.
type plain struct {
	*simulation
	t       *testing.T
	faulty  *scripted
	seq     uint64
	waiting []plainUpdate
	worst   time.Duration // it includes updates that are still waiting
}

type plainUpdate struct {
	key   check.UpdateKey
	since clock.Instant
}

// scripted is a correct core whose messages pass a filter, and to which the test can add messages.
type scripted struct {
	core.Machine
	drops func(s *effect.Send, m wire.Message) bool
	extra []effect.Send
}

func (c *scripted) Step(now clock.Instant, in core.Input, out *effect.Output) {
	c.Machine.Step(now, in, out)
	kept := out.Sends[:0]
	for _, s := range out.Sends {
		m := s.Msg
		if m == nil {
			m = s.Signed.Msg
		}
		if c.drops == nil || !c.drops(&s, m) {
			kept = append(kept, s)
		}
	}
	out.Sends, c.extra = append(kept, c.extra...), nil
}

func newPlain(t *testing.T, k int, small bool) *plain {
	t.Helper()
	o := &Options{Seed: 1, Delivered: true}
	p := drawPlan(o)
	p.group, p.commit, p.snapshot = group.MustNew(1, k), time.Millisecond, 10*time.Millisecond
	p.faultInterval, p.pause = 1000*time.Hour, 1000*time.Hour
	if small {
		p.cluster.History, p.cluster.CheckpointOrdinals = 128, 70
	}
	p.attacks[group.ID(p.group.N())] = []string{}
	s, err := newSimulation(o, p)
	if err != nil {
		t.Fatal(err)
	}
	s.measureAt = clock.Never
	x := &plain{simulation: s, t: t, faulty: &scripted{}, seq: s.calendar()}
	s.replicas[p.group.N()-1].Replica.Host.Wrap(func(m core.Machine) core.Machine {
		x.faulty.Machine = m
		return x.faulty
	})
	return x
}

// say makes the Byzantine replica send a message to all.
func (x *plain) say(m wire.Message) {
	x.faulty.extra = append(x.faulty.extra, effect.Send{To: x.plan.group.All(), Class: wire.Bounded, Msg: m})
	x.replicas[len(x.replicas)-1].Replica.Give(core.Tick)
}

// load submits an update at r2 in each interval.
func (x *plain) load(long, interval time.Duration) {
	r := x.replicas[1]
	for end := x.Now.Add(long); x.Now < end; {
		x.seq++
		u := []wire.Update{{Client: kernel.ClientID(100), Seq: x.seq, Payload: []byte("update")}}
		u[0] = x.epoch.Signed(u[0])
		x.waiting = append(x.waiting, plainUpdate{check.UpdateKey{Client: u[0].Client, Seq: x.seq}, x.Now})
		r.submit(u...)
		over := false
		x.After(interval, func() { x.After(0, func() { over = true }) })
		x.Run(func() bool {
			if len(x.waiting) > 0 {
				x.worst = max(x.worst, x.Now.Sub(x.waiting[0].since))
			}
			for len(x.waiting) > 0 && r.pending[x.waiting[0].key] == nil {
				x.waiting = x.waiting[1:]
			}
			return over
		})
		if x.Violation != nil {
			x.t.Fatal(x.Violation.What)
		}
	}
}

func (x *plain) status(id group.ID) core.Status {
	return x.replicas[id.Index()].Replica.Host.Core().Status()
}

func (x *plain) String() string {
	s := x.status(2)
	return fmt.Sprintf("at %v: longest wait %v; r2 has executed %d, discarded %d, made %d checkpoints, stable %d; "+
		"r3 has executed %d; view %d", time.Duration(x.Now), x.worst.Round(time.Millisecond), s.Executed, s.Collected,
		x.replicas[1].Stats.Checkpoints, s.Stable, x.status(3).Executed, s.View)
}

// fullRequest has 256 KiB of copies of one update, so the application sees at most one of them.
func (x *plain) fullRequest(seq uint64) *wire.PreorderRequest {
	u := x.epoch.Signed(wire.Update{Client: kernel.ClientID(101), Seq: 1, Payload: make([]byte, 64<<10)})
	return &wire.PreorderRequest{Seq: seq, Updates: slices.Repeat([]wire.Update{u}, 4)}
}

// unhelpful reports whether a message would help a peer to catch up.
func unhelpful(s *effect.Send, m wire.Message) bool {
	k := m.Kind()
	return s.Class == wire.Recon || k == wire.KindCheckpoint || k == wire.KindCheckpointProof || k == wire.KindCertificate
}

// outage stops r3 for about a minute, in which the Byzantine replica votes for no checkpoint. In the last ten seconds
// it introduces 50 MiB a second, until r2 has discarded ordinals after its newest checkpoint.
func (x *plain) outage() {
	x.faulty.drops = unhelpful
	x.load(time.Second, 10*time.Millisecond)
	x.replicas[2].Replica.ShutDown()
	x.replicas[2].Stop()
	for x.status(2).Executed < uint64(x.settings.Limits.CheckpointOrdinals)*82/10 {
		x.load(10*time.Millisecond, time.Millisecond)
	}
	for seq, stored := uint64(1), &x.replicas[1].Checkpoints; seq <= 2500; seq++ {
		if n := len(*stored); n > 0 && x.status(2).Collected > (*stored)[n-1].Ordinal+10 {
			break
		}
		if *fullHistory {
			x.say(x.fullRequest(seq))
		}
		x.load(5*time.Millisecond, 5*time.Millisecond)
	}
	x.replicas[2].restart(false)
	x.worst = 0
}

// trickle makes the Byzantine replica send one COMMIT in each interval.
func (x *plain) trickle(interval time.Duration) {
	var held []wire.Message
	x.faulty.drops = func(s *effect.Send, m wire.Message) bool {
		if m.Kind() == wire.KindCommit && s.Msg != nil {
			held = append(held, m)
			s.To = group.SetOf(group.ID(len(x.replicas)))
			return false
		}
		return m.Kind() == wire.KindCommit || unhelpful(s, m)
	}
	var release func()
	release = func() {
		if x.After(interval, release); len(held) > 0 {
			x.say(held[0])
			held = held[1:]
		}
	}
	x.After(interval, release)
}

// The Byzantine replica withholds its checkpoint votes during an outage, and then decides when ordinals complete.
//
//make:test-slow
func TestReturningReplicaGetsACheckpoint(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	x := newPlain(t, 0, !*fullHistory)
	x.outage()
	x.expectReturn(t, 4*time.Second)
}

// expectReturn checks that r3 catches up soon, while the Byzantine replica sends one COMMIT in each interval.
func (x *plain) expectReturn(t *testing.T, interval time.Duration) {
	t.Helper()
	missed := x.status(2).Executed
	x.trickle(interval)
	x.load(6*time.Second, 100*time.Millisecond)
	if t.Log(x); x.worst > 2*time.Second || x.status(3).Executed <= missed {
		t.Errorf("three correct replicas are running, and updates wait for %v", x.worst)
	}
}

// The same holds if no scheduled checkpoint reaches the history.
//
//make:test-slow
func TestCheckpointDespiteTrickle(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for _, interval := range []time.Duration{4 * time.Second, 300 * time.Millisecond} {
		x := newPlain(t, 0, true)
		x.faulty.drops = unhelpful
		x.outageWithoutCheckpoints()
		x.expectReturn(t, interval)
	}
}

// failingCheckpoints is a core whose regular checkpoints are not written for a while, as on a full disk.
type failingCheckpoints struct {
	core.Machine
	fails *bool
}

func (f failingCheckpoints) Step(now clock.Instant, in core.Input, out *effect.Output) {
	f.Machine.Step(now, in, out)
	for i := 0; *f.fails && i < len(out.Deliver); i++ {
		out.Deliver[i].State = nil
	}
}

// outageWithoutCheckpoints stops r3 until it is beyond the history. The checkpoints of r1 and r2 fail meanwhile.
func (x *plain) outageWithoutCheckpoints() {
	x.load(time.Second, 10*time.Millisecond)
	x.replicas[2].Replica.ShutDown()
	x.replicas[2].Stop()
	fails := true
	for _, r := range x.replicas[:2] {
		r.Replica.Host.Wrap(func(m core.Machine) core.Machine { return failingCheckpoints{m, &fails} })
	}
	for x.status(2).Collected < 200 {
		x.load(10*time.Millisecond, time.Millisecond)
	}
	fails = false
	x.replicas[2].restart(false)
}

// A replica that installs an unscheduled checkpoint keeps the schedule of its peers. No replica is Byzantine here.
//
//make:test-slow
func TestCheckpointsAreStableAfterOneAtRest(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	x := newPlain(t, 0, true)
	x.outageWithoutCheckpoints()
	x.replicas[3].Stop()
	x.load(5*time.Second, 100*time.Millisecond)
	stable := x.status(2).Stable
	x.load(time.Second, 5*time.Millisecond)
	if t.Log(x); x.status(2).Stable == stable {
		t.Errorf("no checkpoint after ordinal %d becomes stable, although three correct replicas run", stable)
		for _, r := range x.replicas[:3] {
			var made []uint64
			for _, c := range r.Checkpoints {
				made = append(made, c.Ordinal)
			}
			t.Logf("%s has the checkpoints %v", r.Number, made)
		}
	}
}
