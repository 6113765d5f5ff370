package experiment

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/order"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/kernel"
)

// These tests use the limits and presets of a new cluster, almost no load, and one Byzantine replica whose messages are
// all valid and within all windows. Times are virtual.

// The latency bounds within one view for the presets lan and wan (with a round trip of 100 ms).
const (
	reportedLAN = 441 * time.Millisecond
	reportedWAN = 2120 * time.Millisecond
)

// watched is a trial with one client at each correct replica, and the longest wait of each.
type watched struct {
	*trial
	worst []time.Duration // by replica; it includes updates that are still waiting
}

func newWatched(t *testing.T, rules int, e Experiment, byzantine group.ID, every time.Duration) *watched {
	t.Helper()
	e.Clients, e.Every, e.WarmUp = 0, every, 0
	if e.Node.Preset == config.PresetWAN {
		e.Limits.NamedBytes = config.WANNamedBytes // as prime init does
	}
	x, err := newTrial(rules, &e)
	if err != nil {
		t.Fatal(err)
	}
	for i, s := range x.servers {
		x.clients = append(x.clients, patron{id: kernel.ClientID(i), home: s.id})
		if s.id != byzantine {
			first := clock.Instant(every) * clock.Instant(i+1) / 4
			x.queue.Push(kernel.Event{At: first, Kind: kernel.Submit, Node: s.id, Arg: i})
		}
	}
	return &watched{x, make([]time.Duration, len(x.servers))}
}

func (w *watched) run(t *testing.T, d time.Duration) {
	t.Helper()
	for end := w.now.Add(d); w.now < end; {
		if w.runUntil(w.now.Add(time.Millisecond)); w.err != nil {
			t.Fatal(w.err)
		}
		for i := range w.worst {
			if c := &w.clients[i]; c.seq > 0 && !c.answers.Has(c.home) {
				w.worst[i] = max(w.worst[i], w.now.Sub(c.since).Round(time.Millisecond))
			}
		}
	}
}

func (w *watched) String() string {
	var executed []uint64
	for _, s := range w.servers {
		executed = append(executed, s.core.Status().Executed)
	}
	s := w.servers[1].core.Status()
	return fmt.Sprintf("at %v: longest waits %v, executed %v, view %d, blacklist %v", time.Duration(w.now), w.worst,
		executed, s.View, s.Blacklist)
}

func sentKind(s effect.Send) wire.Kind {
	if s.Msg != nil {
		return s.Msg.Kind()
	}
	return s.Signed.Kind
}

// stockpiler slowly sends a lane window of full requests to all replicas but one, and the first of them last. No
// replica can acknowledge any of them before that. It neither votes nor helps.
type stockpiler struct {
	*core.Replica
	self, victim group.ID
	all          group.Set
	count        uint64        // of requests in one round
	gap          time.Duration // between two requests
	inOrder      bool          // for comparison
	rounds       uint64
	sent         uint64
	next         clock.Instant
}

func (p *stockpiler) Deadline() clock.Instant { return min(p.next, p.Replica.Deadline()) }

func (p *stockpiler) Step(now clock.Instant, in core.Input, out *effect.Output) {
	p.Replica.Step(now, in, out)
	out.Jobs = nil
	out.Sends = slices.DeleteFunc(out.Sends, func(s effect.Send) bool {
		k := sentKind(s)
		return s.Class == wire.Recon || k == wire.KindPrepare || k == wire.KindCommit || k == wire.KindCertificate
	})
	if now < p.next {
		return
	}
	p.next = now.Add(p.gap)
	base := p.sent / p.count * p.count
	if p.sent == p.rounds*p.count || p.ExecutionVector()[p.self.Index()].Seq < base {
		return
	}
	p.sent++
	m := &wire.PreorderRequest{Seq: base + p.sent%p.count + 1}
	if p.inOrder {
		m.Seq = p.sent
	}
	u := wire.Update{Client: kernel.ClientID(p.self.Index()), Seq: 1, Payload: make([]byte, 64<<10)}
	m.Updates = []wire.Update{u, u, u, u}
	out.Sends = append(out.Sends, effect.Send{To: p.all.Without(p.victim), Class: wire.Bounded, Msg: m})
}

func (w *watched) stockpile(victim group.ID, gap time.Duration) *stockpiler {
	s := w.servers[len(w.servers)-1]
	p := &stockpiler{Replica: s.core.(*core.Replica), self: s.id, victim: victim, all: w.group.All(), gap: gap,
		rounds: 1, count: uint64(w.setup.Wire.Lane), next: w.now}
	s.machine = p
	return p
}

// racer is the leader of view 1. It proposes every eligible request at once, and fills the rest of the ordinal window
// with proposals that order nothing.
type racer struct {
	*core.Replica
	group   group.Group
	rows    wire.Rows
	line    wire.Vector
	ordinal uint64
	depth   uint64    // of empty proposals that are not executed
	to      group.Set // recipients of these; flooding brings them to the others
	commits bool
}

func (r *racer) Step(now clock.Instant, in core.Input, out *effect.Output) {
	r.Replica.Step(now, in, out)
	out.Sends = slices.DeleteFunc(out.Sends, func(s effect.Send) bool {
		k := sentKind(s)
		return k == wire.KindPrePrepare || k == wire.KindCertificate || s.Class == wire.Recon ||
			k == wire.KindCommit && !r.commits
	})
	if e := in.Message; e != nil && e.Kind == wire.KindSummary {
		r.rows[e.Sender.Index()] = e
	}
	for executed, _, _ := r.Progress(); r.InstalledView() == 1; {
		m := &wire.PrePrepare{View: 1, Ordinal: r.ordinal + 1, Base: r.line, Rows: slices.Clone(r.rows),
			Incarnations: wire.HashIncarnations(kernel.FirstEpoch, slices.Repeat([]uint32{1}, r.group.N()))}
		line, to := order.Extend(r.group, 0, r.line, m).Eligible, r.group.All()
		if r.line.Covers(line) {
			if to = r.to; r.ordinal >= executed+r.depth {
				return
			}
		}
		r.ordinal, r.line = m.Ordinal, line
		out.Sends = append(out.Sends, effect.Send{To: to, Class: wire.Timely, Msg: m})
	}
}

func (w *watched) race() *racer {
	s, n := w.servers[0], w.group.N()
	r := &racer{Replica: s.core.(*core.Replica), group: w.group, rows: make(wire.Rows, n), line: make(wire.Vector, n),
		to: w.group.All(), commits: true}
	s.machine = r
	return r
}

// The leader is correct, and no link between correct replicas is busy. Without pacing, one ordinal makes 32 MiB
// eligible that one correct replica has never heard of. The same requests in ascending order are harmless.
//
//make:test-slow
func TestStockpiledRequests(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	const ms = time.Millisecond
	for _, c := range []struct {
		name              string
		rules             int
		e                 Experiment
		victim            group.ID
		inOrder           bool
		every, gap, bound time.Duration
	}{
		{"wan, in order", 7, PaperExperiment(4, 0), 3, true, 100 * ms, time.Second, reportedWAN},
		{"wan", 7, PaperExperiment(4, 0), 3, false, 100 * ms, time.Second, reportedWAN},
		{"wan, rules 6", 6, PaperExperiment(4, 0), 3, false, 100 * ms, time.Second, reportedWAN},
		{"lan, withheld from the leader", 7, LANExperiment(4, 0), 1, false, 5 * ms, 20 * ms, reportedLAN},
		{"lan, rules 6", 6, LANExperiment(4, 0), 1, false, 5 * ms, 20 * ms, reportedLAN},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWatched(t, c.rules, c.e, 4, c.every)
			w.run(t, 2*time.Second)
			w.stockpile(c.victim, c.gap).inOrder = c.inOrder
			w.run(t, 200*c.gap)
			if t.Log(w); slices.Max(w.worst) > c.bound {
				t.Errorf("an update waits for %v; the reported bound is %v", slices.Max(w.worst), c.bound)
			}
			if view := w.servers[1].core.Status().View; view > 1 {
				t.Errorf("a correct leader is replaced: view %d", view)
			}
		})
	}
}

// All replicas are equally fast. Without pacing, flooding and votes for empty proposals fill their links.
// The leader may be replaced, so the test allows twice the bound.
func TestEmptyProposalsStarveRequests(t *testing.T) {
	t.Parallel()
	w := newWatched(t, config.NewestRules, PaperExperiment(4, 0), 1, 100*time.Millisecond)
	r := w.race()
	w.run(t, 2*time.Second)
	r.depth, r.commits, r.to = 110, false, group.SetOf(1).With(2)
	w.run(t, 20*time.Second)
	if t.Log(w); slices.Max(w.worst) > 2*reportedWAN {
		t.Errorf("an update waits for %v; the reported bound is %v", slices.Max(w.worst), reportedWAN)
	}
}

// r4 has half the processors of the others. The leader races for two seconds, and then withholds its COMMITs.
//
//make:test-slow
func TestEmptyProposalsOutrunAReplica(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	e := LANExperiment(4, 0)
	e.Cores = 2
	w := newWatched(t, config.NewestRules, e, 1, 10*time.Millisecond)
	w.servers[3].cpu.Cores = 1
	r := w.race()
	w.run(t, time.Second)
	r.depth = 60
	w.run(t, 2*time.Second)
	r.depth, r.commits = 0, false
	w.run(t, 3*time.Second)
	if t.Log(w); w.worst[1] > 2*reportedLAN {
		t.Errorf("an update of the fast replica r2 waits for %v; the reported bound is %v", w.worst[1], reportedLAN)
	}
}
