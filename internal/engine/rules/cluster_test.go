//go:build !race

// The clusters of these tests have one goroutine and virtual time, and under the race detector they take ten times as
// long: `make test-long` runs them without it.

package rules_test

import (
	"crypto/sha256"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/catchup"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/preorder"
	"github.com/primebft/prime/internal/engine/jobs"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/storage"
)

// cluster is durable replicas of some rules, with the lan preset's timers and limits, in virtual time. Messages take a
// millisecond.
type cluster struct {
	t      *testing.T
	rules  *rules.Rules
	group  group.Group
	limits wire.Limits
	rng    *rand.Rand
	now    clock.Instant
	events []event // by due time, then in the order in which they were made
	all    []*replica
	// lost says which messages do not arrive; nil: all do.
	lost func(from, to group.ID, kind wire.Kind) bool
	// forgets lets logs be as release 1 wrote them: without questions.
	forgets bool
	// commit is how long a commit of a log takes.
	commit func() time.Duration
}

type event struct {
	due clock.Instant
	to  group.ID
	do  func()
}

// replica is a core and what is around it.
type replica struct {
	rules.Core
	id     group.ID
	cfg    core.Config
	worker *jobs.Worker
	log    wal.Writer
	frozen clock.Instant // it stands still until then
	ticks  clock.Instant // when it will be ticked; 0: it is not

	// The disk: what waits for the next commit, and whether one is under way or has just been.
	waiting []effect.Send
	busy    bool
}

func newCluster(t *testing.T, number int, seed uint64, change func(*core.Config)) *cluster {
	t.Helper()
	r, err := rules.Of(number)
	if err != nil {
		t.Fatal(err)
	}
	return newClusterUnder(t, r, seed, change)
}

// newClusterUnder makes one under rules that may be those of an earlier release.
func newClusterUnder(t *testing.T, r *rules.Rules, seed uint64, change func(*core.Config)) *cluster {
	t.Helper()
	l, n := config.DefaultLimits(), config.LAN()
	c := &cluster{t: t, rules: r, group: group.MustNew(1, 0), rng: rand.New(rand.NewPCG(seed, 1)),
		commit: func() time.Duration { return 0 }}
	c.limits = wire.Limits{N: c.group.N(), UpdateBytes: l.UpdateBytes, RequestBytes: l.RequestBytes,
		RequestUpdates: l.RequestUpdates,
		AckParts:       preorder.MaxAckParts, Wants: preorder.MaxWants,
		Window:  core.ViewWindow(core.Limits{OrdinalWindow: l.OrdinalWindow}),
		Recalls: core.MaxRecalls, Enough: c.group.OneCorrect(), Lane: core.LaneWindow(core.Limits{InFlight: l.InFlight}),
		Links: catchup.MaxLinks, SegmentBytes: catchup.SegmentBytes,
		NamedBytes: core.NamedBytes(r.Number, c.group.N(), core.Limits{})}
	for id := range c.group.All().All() {
		cfg := core.Config{Self: id, Group: c.group, Epoch: 1, Incarnations: slices.Repeat([]uint32{1}, c.group.N()),
			Wall: int64(1000 * time.Hour), Seed: [32]byte{byte(id), byte(seed)},
			Limits: core.Limits{UpdateBytes: l.UpdateBytes, RequestBytes: l.RequestBytes, RequestUpdates: l.RequestUpdates,
				InFlight: l.InFlight, PendingBytes: 16 << 20, Sessions: l.Sessions, SessionWindow: l.SessionWindow,
				OrdinalWindow: l.OrdinalWindow, History: l.History, Recon: l.Recon, CheckpointOrdinals: 100},
			Timing: core.Timing{Request: n.Timing.Request, Ack: n.Timing.Ack, Summary: n.Timing.Summary, Matrix: n.Timing.Matrix,
				Propose: n.Timing.Propose, Retransmit: n.Timing.Retransmit, Fetch: n.Timing.Fetch, Recon: n.Timing.Recon,
				Suspect: core.Suspect{KLat: int(n.Suspect.KLat * 1000), Delta: n.Suspect.Delta, Floor: n.Suspect.Floor,
					Ping: n.Suspect.Ping, Check: n.Suspect.Check, Window: n.Suspect.Window, MaxStall: n.Suspect.MaxStall,
					Pace: n.Timing.Propose, Overdue: n.Suspect.Overdue}}}
		if change != nil {
			change(&cfg)
		}
		made, err := r.New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		worker, err := jobs.New(id, c.group, c.limits, func(*wire.Envelope) error { return nil })
		if err != nil {
			t.Fatal(err)
		}
		c.all = append(c.all, &replica{Core: made, id: id, cfg: cfg, worker: worker})
	}
	return c
}

// at lets something happen to a replica later; to one that stands still, when it goes on.
func (c *cluster) at(due clock.Instant, to group.ID, do func()) {
	at, _ := slices.BinarySearchFunc(c.events, due, func(e event, due clock.Instant) int {
		if e.due <= due {
			return -1
		}
		return 1
	})
	c.events = slices.Insert(c.events, at, event{due, to, do})
}

// run lets time pass.
func (c *cluster) run(d time.Duration) {
	for until := c.now.Add(d); ; {
		if len(c.events) == 0 || c.events[0].due > until {
			c.now = until
			return
		}
		e := c.events[0]
		c.events = c.events[1:]
		c.now = max(c.now, e.due)
		if r := c.all[e.to.Index()]; r.frozen > c.now {
			c.at(r.frozen, e.to, e.do)
			continue
		}
		e.do()
	}
}

// step gives a replica an input, and lets what follows happen.
func (c *cluster) step(r *replica, in core.Input) {
	var out effect.Output
	r.Step(c.now, in, &out)
	r.log.Input(c.now, in, out.Known || c.forgets && question(in.Message), in.Message != nil && in.Message.Sender == r.id)
	for _, s := range out.Sends {
		if s.Msg == nil || !wal.Binding(s.Msg.Kind()) {
			c.send(r, &s)
			continue
		}
		r.waiting = append(r.waiting, s)
	}
	c.write(r)
	for i := range out.Deliver {
		if s := out.Deliver[i].State; s != nil {
			made := &core.Checkpointed{Ordinal: s.Ordinal, Digest: sha256.Sum256(binary.LittleEndian.AppendUint64(nil,
				s.Ordinal))}
			c.at(c.now.Add(time.Millisecond), r.id, func() { c.step(r, core.Input{Checkpointed: made}) })
		}
	}
	for _, j := range out.Jobs {
		done := r.worker.Do(j)
		c.at(c.now, r.id, func() { c.step(r, core.Input{Done: &done}) })
	}
	c.tick(r)
}

// question reports whether a message is one of those that release 1 did not write down.
func question(env *wire.Envelope) bool {
	if env == nil {
		return false
	}
	switch env.Kind {
	case wire.KindFetch, wire.KindRecall, wire.KindPing, wire.KindOutlineAsk, wire.KindSegmentAsk:
		return true
	}
	return false
}

// tick has a replica ticked when it wants to be.
func (c *cluster) tick(r *replica) {
	due := max(r.Deadline(), c.now)
	if due == clock.Never || r.ticks > 0 && r.ticks <= due {
		return
	}
	r.ticks = due
	c.at(due, r.id, func() {
		if r.ticks != due {
			return
		}
		if r.ticks = 0; r.Deadline() <= c.now {
			c.step(r, core.Tick)
		}
		c.tick(r)
	})
}

// gap is how long a log waits after a commit, so that more share the next one: twice as long as that took, up to this.
const gap = 5 * time.Millisecond

// write begins a commit of everything that a replica was given so far, if something waits for it and none is under way.
func (c *cluster) write(r *replica) {
	if r.busy || len(r.waiting) == 0 {
		return
	}
	took, promises := c.commit(), r.waiting
	r.busy, r.waiting = true, nil
	c.at(c.now.Add(took), r.id, func() {
		for i := range promises {
			c.send(r, &promises[i])
		}
		c.at(c.now.Add(min(2*took, gap)), r.id, func() { r.busy = false; c.write(r) })
	})
}

// send signs a message if that is new, and brings it to everybody; each gets a copy of its own.
func (c *cluster) send(r *replica, s *effect.Send) {
	env := s.Signed
	if env == nil {
		env = wire.NewEnvelope(wire.Header{Sender: r.id, Epoch: r.cfg.Epoch, Incarnation: 1}, s.Msg)
		env.Finish(wire.Proof{Count: 1})
	}
	for to := range s.To.All() {
		if to != r.id && c.lost != nil && c.lost(r.id, to, env.Kind) {
			continue
		}
		due := c.now
		if to != r.id {
			due = due.Add(time.Millisecond)
		}
		c.at(due, to, func() {
			read, err := c.limits.Decode(env.Raw)
			if err != nil {
				c.t.Fatalf("%s of %s: %v", env.Kind, r.id, err)
			}
			c.step(c.all[to.Index()], core.Input{Message: read})
		})
	}
}

// submit hands updates in at a replica, one each interval.
func (c *cluster) submit(r *replica, bytes int, every, d time.Duration) {
	for until := c.now.Add(d); c.now < until; c.run(every) {
		u := wire.Update{Client: wire.ClientID{byte(r.id)}, Seq: uint64(r.cfg.Wall+int64(c.now))/1000 + 1,
			Payload: make([]byte, bytes)}
		c.step(r, core.Input{Submit: []wire.Update{u}})
	}
}

// records is the log of a replica.
func (c *cluster) records(r *replica) []storage.Record {
	began := wal.Began{Behaviour: c.rules.Behaviour, Wall: r.cfg.Wall, Seed: r.cfg.Seed, Limits: r.cfg.Limits,
		Timing: r.cfg.Timing}
	return append([]storage.Record{began.Record()}, r.log.Take()...)
}
