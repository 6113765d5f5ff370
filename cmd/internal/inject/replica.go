// Package inject makes a running replica, or a node of an overlay network, misbehave as prime lab and prime bench tell
// it, on links and disks that are as slow as they say.
package inject

import (
	"fmt"
	"io"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/lab/byzantine"
	"github.com/primebft/prime/internal/lab/intercept"
	"github.com/primebft/prime/internal/lab/scenario"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/trace"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sim/attack"
)

// Replica injects faults into the replica of this process. By lines on standard input, which nobody but whoever started
// the process can write, it is told to misbehave and to change its links; on standard output it notes what it sees. See
// internal/lab/scenario.
type Replica struct {
	Notes *scenario.Notebook
	links links
	does  byzantine.Switch
	disk  slowDisk
}

func NewReplica(out io.Writer) *Replica { return &Replica{Notes: scenario.NewNotebook(out)} }

// options make a replica one.
func (p *Replica) options() []prime.Option {
	wrap := func(seat node.WrapContext, inner core.Machine) core.Machine { return newMachine(p, seat, inner) }
	return []prime.Option{intercept.Disk(&p.disk), intercept.Core(wrap)}
}

// Obey carries out commands until there are no more, which is when prime lab has ended.
func (p *Replica) Obey(in io.Reader) { scenario.Obey(in, p.carryOut, p.Notes) }

func (p *Replica) carryOut(c scenario.Command) error {
	switch c.Verb {
	case scenario.Attack:
		var b attack.Behaviour
		ids, what, err := scenario.ParseAttack(c.Rest)
		if err == nil && what != scenario.NoAttack {
			b, err = attack.Parse(what)
		}
		if err != nil {
			return err
		}
		var allies group.Set
		for _, id := range ids {
			allies = allies.With(group.ID(id))
		}
		p.does.Set(b, allies)
		return nil
	case scenario.Slow:
		return p.disk.slow(c.Rest)
	}
	if mine, err := p.links.carryOut(c); mine {
		return err
	}
	return fmt.Errorf("there is no command %q", c.Verb)
}

const (
	tickGap  = 20 * time.Millisecond  // the shortest standstill that is noted
	judgings = 100 * time.Millisecond // between two notes of what the replica thinks of the leader
)

// machine is that of a replica with faults: the core, or the core with an attack around it.
type machine struct {
	core.Machine
	injector *Replica
	seat     node.WrapContext
	status   func() core.Status

	last, due clock.Instant // of the last step, and what it asked for
	judgeAt   clock.Instant
	pongs     []pong // by replica
}

// pong is answers to the pings of a replica that it has not said the round trip of.
type pong struct {
	count int
	at    clock.Instant // of the last
}

func newMachine(p *Replica, seat node.WrapContext, inner core.Machine) *machine {
	m := &machine{Machine: p.does.Wrap(seat, inner), injector: p, seat: seat, due: clock.Never,
		pongs: make([]pong, seat.Group.N())}
	if s, ok := inner.(interface{ Status() core.Status }); ok {
		m.status = s.Status
	}
	return m
}

// Step implements core.Machine.
func (m *machine) Step(now clock.Instant, in core.Input, out *effect.Output) {
	if gap := now.Sub(max(m.due, m.last)); m.due != clock.Never && gap > tickGap {
		m.injector.Notes.Add(scenario.Note{Kind: scenario.Gap, Nanos: int64(gap)})
	}
	m.probe(now, in.Message)
	before, sent := len(out.Events), len(out.Sends)
	m.Machine.Step(now, in, out)
	for _, s := range out.Sends[sent:] {
		if answer, ok := s.Msg.(*wire.Pong); ok && answer.Dest != 0 {
			p := &m.pongs[answer.Dest.Index()]
			p.count, p.at = p.count+1, now
		}
	}
	for i := range out.Events[before:] {
		m.note(&out.Events[before+i])
	}
	m.last, m.due = now, m.Machine.Deadline()
	if now >= m.judgeAt && m.status != nil {
		m.judgeAt = now.Add(judgings)
		m.judge()
	}
}

// note passes on what people want to know about views.
func (m *machine) note(e *trace.Event) {
	switch e.Kind {
	case trace.Suspected:
		m.injector.Notes.Add(scenario.Note{Kind: scenario.Suspected, View: e.View, Replica: int(e.Peer)})
	case trace.Preinstalled:
		m.injector.Notes.Add(scenario.Note{Kind: scenario.Preinstalled, View: e.View})
	case trace.Installed:
		m.injector.Notes.Add(scenario.Note{Kind: scenario.Installed, View: e.View})
	case trace.OutOfHistory:
		m.injector.Notes.Add(scenario.Note{Kind: scenario.LeftBehind, Replica: int(e.Peer)})
	}
}

// probe measures how long messages take. Whoever pings says in a BOUNDED message how long the TIMELY way there and back took: so
// that message arrives one TIMELY and one BOUNDED way after the answer left. If several answers are under way nobody knows which.
func (m *machine) probe(now clock.Instant, env *wire.Envelope) {
	if env == nil {
		return
	}
	trip, ok := env.Msg.(*wire.RoundTrip)
	if !ok || trip.Dest != m.seat.Self || !m.seat.Group.Has(env.Sender) || env.Sender == m.seat.Self {
		return
	}
	p := &m.pongs[env.Sender.Index()]
	if took := int64(now.Sub(p.at)); p.count == 1 && trip.Nanos < uint64(took) {
		m.injector.Notes.Add(scenario.Note{
			Kind: scenario.Probed, Replica: int(env.Sender), Nanos: took - int64(trip.Nanos/2), Trip: int64(trip.Nanos),
		})
	}
	p.count = 0
}

// judge notes what the replica thinks of the leader.
func (m *machine) judge() {
	s := m.status()
	known := func(d time.Duration) int64 {
		if d > 24*time.Hour {
			return 0
		}
		return int64(d)
	}
	m.injector.Notes.Add(scenario.Note{Kind: scenario.Judged, View: s.View, Judgement: &scenario.Judgement{
		Turnaround: int64(s.Judgement.Turnaround), Acceptable: known(s.Judgement.Acceptable), Limit: known(s.Judgement.Limit),
	}})
}
