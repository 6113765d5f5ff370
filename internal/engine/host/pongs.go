package host

import (
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// How long a leader may take follows from round trips, of which each replica's shortest counts, so that nobody gains
// by being slow later. Its proposals wait for its disk, and disks are not even: one may need five times as long for a
// commit as for the one before. So a PONG waits as long as a promise, and at least as long as the longest that any
// had to wait of late. Even the shortest round trip then has room for what a correct leader's proposal may meet.
//
// A PONG is never delayed for longer than an earlier one to the same peer in the same view. That could not raise the
// shortest round trip, and peers count the leader's round trips as its turnaround: after one slow commit, a correct
// leader would look slow for as long as it remembers that commit.

// remembered is for how long, at least, the longest wait counts.
const remembered = 10 * time.Second

// waits is how long promises had to wait for the disk.
type waits struct {
	last, before time.Duration // the longest of this period, and of the one before
	until        clock.Instant // end of this period
}

// note notes a wait that has ended.
func (w *waits) note(now clock.Instant, d time.Duration) {
	if now >= w.until {
		w.last, w.before, w.until = 0, w.last, now.Add(remembered)
	}
	w.last = max(w.last, d)
}

// longest is the longest wait of late. An idle replica promises nothing, and goes by what it knew last.
func (w *waits) longest() time.Duration { return max(w.last, w.before) }

// stood says that the replica itself stood still for d just now: it is called later than it asked to be. That was no
// wait for the disk. If it counted, a machine that froze once would answer PINGs that late for ten seconds and more,
// and could not lead.
func (j *journal) stood(d time.Duration) {
	if j == nil {
		return
	}
	for k := range j.promises {
		j.promises[k].made = j.promises[k].made.Add(d)
	}
}

// Patience is how long the first PONG of a view to a peer waits now, at least.
func (h *Host) Patience() time.Duration {
	if h.journal == nil {
		return 0
	}
	return h.journal.waits.longest()
}

// pong is an answer that may leave at an instant, if the inputs up to mark are durable.
type pong struct {
	mark uint64
	made clock.Instant
	at   clock.Instant
	send effect.Send
}

// fastestPongs is the shortest time for which a PONG to each peer was held in one view.
type fastestPongs struct {
	view  uint64
	peers group.Set // for which held is known
	held  [group.MaxReplicas]time.Duration
}

// note records that the PONG s leaves after d.
func (f *fastestPongs) note(s *effect.Send, d time.Duration) {
	d = f.limit(s, d)
	if m, ok := s.Msg.(*wire.Pong); ok && m.View >= f.view {
		if m.View > f.view {
			*f = fastestPongs{view: m.View}
		}
		for id := range s.To.All() {
			f.peers, f.held[id.Index()] = f.peers.With(id), d
		}
	}
}

// limit returns d, or less if an earlier PONG to the recipient of s was held for less in the same view.
func (f *fastestPongs) limit(s *effect.Send, d time.Duration) time.Duration {
	if m, ok := s.Msg.(*wire.Pong); ok && m.View == f.view {
		for id := range s.To.Intersect(f.peers).All() {
			d = min(d, f.held[id.Index()])
		}
	}
	return d
}

// hold queues a PONG until the inputs so far are durable and its delay has passed.
func (j *journal) hold(now clock.Instant, s *effect.Send) {
	j.wanted = j.given
	j.pongs = append(j.pongs, pong{j.given, now, now.Add(j.fastest.limit(s, j.waits.longest())), *s})
}

// answer appends the pongs that may leave now.
func (j *journal) answer(now clock.Instant, sends []effect.Send) []effect.Send {
	left := j.pongs[:0]
	for _, p := range j.pongs {
		if p.mark <= j.durable && p.at <= now {
			j.fastest.note(&p.send, now.Sub(p.made))
			sends = append(sends, p.send)
		} else {
			left = append(left, p)
		}
	}
	clear(j.pongs[len(left):])
	j.pongs = left
	return sends
}

// answerable is when the next pong may leave; clock.Never if none waits for the time alone.
func (j *journal) answerable() clock.Instant {
	next := clock.Never
	for i := range j.pongs {
		if p := &j.pongs[i]; p.mark <= j.durable {
			next = min(next, p.at)
		}
	}
	return next
}
