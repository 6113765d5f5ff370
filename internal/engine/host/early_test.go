package host

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/lab/storage/storagetest"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/storage"
	"github.com/primebft/prime/storage/file"
)

var membership = wire.HashIncarnations(1, []uint32{1, 1, 1, 1})

// life is one life of a replica of four, whose commits end when the test says so.
type life struct {
	*Host
	t       *testing.T
	log     *file.Log
	now     clock.Instant
	writing *Write
	left    []wire.Message
}

func firstLife(t *testing.T, number int, self group.ID) *life {
	t.Helper()
	cfg := newHost(t, number, 0).cfg
	cfg.Header.Sender, cfg.Core.Self = self, self
	cfg.Core.Limits.CheckpointOrdinals, cfg.Core.Limits.OrdinalWindow = 0, 8
	cfg.Core.Timing.Suspect = core.Suspect{KLat: 2500, Delta: time.Second, Floor: time.Second, Ping: time.Second,
		Check: time.Second, Window: time.Minute}
	h, err := assemble(cfg)
	if err != nil {
		t.Fatal(err)
	}
	l := &life{Host: h, t: t, log: storagetest.InMemory(t)}
	if err := l.log.Commit([]storage.Record{h.journal.began.Record()}); err != nil {
		t.Fatal(err)
	}
	return l
}

// next is the life after this one, restored and not yet resumed.
func (l *life) next() *life {
	l.t.Helper()
	h, err := assemble(l.cfg)
	if err != nil {
		l.t.Fatal(err)
	}
	past := Past{Log: l.log, Complete: func(m wire.Message) wire.Message { return m },
		Limits: wire.Limits{N: 4, UpdateBytes: 1000, RequestBytes: 1000, RequestUpdates: 8, AckParts: 8, Window: 8}}
	if past.Start, _, err = wal.Find(l.cfg.Rules, l.log, func(uint64) bool { return true }); err != nil {
		l.t.Fatal(err)
	}
	last, err := h.Restore(&past, func(*wal.Entry, *effect.Output) error { return nil })
	if err != nil {
		l.t.Fatal(err)
	}
	return &life{Host: h, t: l.t, log: l.log, now: last}
}

func (l *life) resume() *life {
	l.Resume(l.now, l.cfg.Core.Wall, l.cfg.Core.Timing)
	l.flush()
	return l
}

func (l *life) flush() {
	l.now += 2 * ms
	out := l.Flush(l.now)
	if out.Write != nil {
		l.writing = out.Write
	}
	for _, s := range out.Sends {
		l.left = append(l.left, s.Msg)
	}
}

// sync lets commits end until nothing waits for one.
func (l *life) sync() *life {
	for l.flush(); l.writing != nil; l.flush() {
		carryOut(l.t, l.log, l.writing)
		l.writing = nil
		l.Written(l.now, l.log.Extent(), nil)
	}
	return l
}

// end ends the life in order.
func (l *life) end() *life {
	if w := l.Rest(); w != nil {
		carryOut(l.t, l.log, w)
		l.Written(l.now, l.log.Extent(), nil)
	}
	return l
}

func signedBy(from group.ID, m wire.Message) *wire.Envelope {
	e := wire.NewEnvelope(wire.Header{Sender: from, Epoch: 1, Incarnation: 1}, m)
	e.Finish(wire.Proof{Count: 1})
	return e
}

func (l *life) hear(from group.ID, m wire.Message) *wire.Envelope {
	e := signedBy(from, m)
	l.Hear(l.now, e, from)
	l.flush()
	return e
}

// propose lets the leader of a view propose nothing for an ordinal, and returns what a vote for that says.
func (l *life) propose(view, ordinal uint64) wire.Vote {
	p := l.hear(l.cfg.Core.Group.Leader(view), &wire.PrePrepare{View: view, Ordinal: ordinal, Incarnations: membership,
		Base: make(wire.Vector, 4), Rows: make(wire.Rows, 4)})
	return wire.Vote{View: view, Ordinal: ordinal, Proposal: p.Digest, Incarnations: membership}
}

// expect fails unless just these ordinals' proposals or votes of a kind have left since it was last asked.
func (l *life) expect(when string, kind wire.Kind, want ...uint64) {
	l.t.Helper()
	var got []uint64
	l.left = slices.DeleteFunc(l.left, func(m wire.Message) bool {
		if m == nil || m.Kind() != kind {
			return false
		}
		switch m := m.(type) {
		case *wire.PrePrepare:
			got = append(got, m.Ordinal)
		case *wire.Prepare:
			got = append(got, m.Ordinal)
		case *wire.Commit:
			got = append(got, m.Ordinal)
		}
		return true
	})
	if !slices.Equal(got, want) {
		l.t.Errorf("%s: %s of ordinals %v leave, want %v", when, kind, got, want)
	}
}

// TestWhatLeavesEarly: once a commit has ended, PREPAREs leave at once for four ordinals beyond what it has executed.
// Later ones wait, COMMITs do, and under rules 4 all do.
func TestWhatLeavesEarly(t *testing.T) {
	t.Parallel()
	for number, early := range map[int][]uint64{feature.Offers.Since(): nil, feature.EarlyVotes.Since(): {2, 3, 4}} {
		l := firstLife(t, number, 2)
		vote := l.propose(1, 1)
		l.expect("before the first commit", wire.KindPrepare)
		l.sync().expect("after it", wire.KindPrepare, 1)
		l.hear(3, &wire.Prepare{Vote: vote})
		l.hear(4, &wire.Prepare{Vote: vote})
		for _, id := range []group.ID{1, 3, 4} { // what is executed reserves nothing before it is durable
			l.hear(id, &wire.Commit{Vote: vote})
		}
		for o := uint64(2); o <= 5; o++ {
			l.propose(1, o)
		}
		l.expect("while the disk is busy", wire.KindPrepare, early...)
		l.expect("while the disk is busy", wire.KindCommit)
		l.sync().expect("then", wire.KindPrepare, []uint64{2, 3, 4, 5}[len(early):]...)
		l.expect("then", wire.KindCommit, 1)
	}
}

// TestProposalsLeaveEarly: a leader's proposal does not wait for the disk, and its own request does.
func TestProposalsLeaveEarly(t *testing.T) {
	t.Parallel()
	for number, early := range map[int][]uint64{feature.Offers.Since(): nil, feature.EarlyVotes.Since(): {1}} {
		l := firstLife(t, number, 1)
		submit(l.Host, l.now, 1)
		l.sync().left = nil
		submit(l.Host, l.now, 2)
		for id := group.ID(2); id <= 4; id++ {
			l.hear(id, &wire.Summary{Number: 1, Vector: wire.Vector{{}, {Incarnation: 1, Seq: 1}, {}, {}}})
		}
		l.expect("while the disk is busy", wire.KindPrePrepare, early...)
		if slices.ContainsFunc(l.left, func(m wire.Message) bool { return m != nil && wal.Binding(m.Kind()) }) {
			t.Errorf("%v leave with it", l.left)
		}
	}
}

// TestReservationIsOfOneViewAndLife: neither a commit in the view before nor one of the life before lets anything
// leave, and nothing leaves early once the log says that the life has ended.
func TestReservationIsOfOneViewAndLife(t *testing.T) {
	t.Parallel()
	l := firstLife(t, rules.Newest, 2)
	l.propose(1, 1)
	l.sync().left = nil
	w := &wire.Window{Resolution: wire.Resolution{View: 3, Members: group.SetOf(1, 3, 4), Start: 1,
		Window: wire.Bindings{}.Digest(1, 3, 0)}}
	for id := range w.Resolution.Members.All() {
		vote := wire.ReplayVote{View: 3, Replay: w.Resolution.Digest()}
		w.Commits = append(w.Commits, signedBy(id, &wire.ReplayCommit{ReplayVote: vote}))
	}
	l.hear(3, w)
	l.propose(3, 1)
	l.expect("in a new view", wire.KindPrepare)
	l.sync().expect("after a commit in it", wire.KindPrepare, 1)

	l = l.end().next().resume()
	l.propose(3, 2)
	l.expect("in a new life", wire.KindPrepare)
	l.sync().left = nil
	l.propose(3, 3)
	l.expect("after a commit in it", wire.KindPrepare, 3)

	l.sync().Rest()
	l.propose(3, 4)
	l.expect("while the end is written", wire.KindPrepare)
}

// TestWhoAbstains: a replica abstains unless its log ends with the mark of an orderly end. A life that has not resumed
// has not noted how the one before ended, and writes no mark.
func TestWhoAbstains(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		number int
		lives  func(*life) *life
		want   uint64
	}{
		"killed":                     {5, func(l *life) *life { return l }, 4},
		"killed under rules 4":       {4, func(l *life) *life { return l }, 0},
		"ended in order":             {5, (*life).end, 0},
		"in order, then killed":      {5, func(l *life) *life { return l.end().next().resume().sync() }, 4},
		"killed, then in order":      {5, func(l *life) *life { return l.next().resume().sync().end() }, 4},
		"killed, then not resumed":   {5, func(l *life) *life { return l.next().end() }, 4},
		"in order, then not resumed": {5, func(l *life) *life { return l.end().next().end() }, 0},
	} {
		l := firstLife(t, c.number, 2)
		l.propose(1, 1)
		if got := c.lives(l.sync()).next().resume().Core().(*core.Replica).Abstains(); got != c.want {
			t.Errorf("%s: it abstains up to %d, want %d", name, got, c.want)
		}
	}
}

// Under load, many ordinals are in flight and a commit can take longer than a leader may. The leader answers every
// challenge meanwhile. After a crash it has forgotten these proposals, and makes no others for any of their ordinals.
func TestProposalsDoNotWaitForSlowCommit(t *testing.T) {
	t.Parallel()
	const ordinals = 7
	challenge := func(l *life, seq uint64) {
		l.now += 20 * ms
		for id := group.ID(2); id <= 4; id++ {
			l.hear(id, &wire.Summary{Number: seq, Vector: wire.Vector{{}, {Incarnation: 1, Seq: seq}, {}, {}}})
		}
	}
	l := firstLife(t, feature.Newest, 1)
	l.hear(2, &wire.Ping{View: 1, Seq: 1})
	l.sync()
	for ordinal := uint64(1); ordinal <= ordinals; ordinal++ {
		challenge(l, ordinal)
		l.expect("while no commit ends", wire.KindPrePrepare, ordinal)
	}
	l = l.next().resume().sync()
	for ordinal := uint64(1); ordinal < ordinals; ordinal++ {
		vote := l.propose(1, ordinal)
		for id := group.ID(2); id <= 4; id++ {
			l.hear(id, &wire.Commit{Vote: vote})
		}
	}
	if executed, _, _ := l.Core().Progress(); executed != ordinals-1 {
		t.Fatalf("the restarted leader has executed %d ordinals", executed)
	}
	challenge(l, 1)
	l.sync().expect("after the crash, beyond the ordinals that it abstains from", wire.KindPrePrepare)
}
