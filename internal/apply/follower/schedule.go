package follower

import (
	"slices"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
)

// A follower compares its state with each stable checkpoint. A checkpoint becomes stable after the follower has passed
// its ordinal, so the follower must know beforehand where to take snapshots (docs/spec/checkpoints.md).

const (
	// AskDue, as the Index of a question for digests, asks for DueBit.
	AskDue = 1
	// DueBit is set in Digest.Bytes of an ordinal after which a checkpoint is due. It is not part of what is certified.
	DueBit = 1 << 63

	// pollIdle is how often replicas are asked for their stable checkpoint while the follower holds no snapshot.
	pollIdle = 2 * time.Second
	// mostStable is how many stable checkpoints are remembered until the application reaches them.
	mostStable = 8
)

// schedule tracks the ordinals of the checkpoints of one epoch.
type schedule struct {
	on      bool
	eager   bool                 // the owner holds a snapshot
	polled  clock.Instant        // when the replicas were last asked
	flagged map[uint64]group.Set // replicas that have set DueBit, by ordinal that is not yet taken
	claims  []claim              // at most one for each replica
	stable  []Checkpoint         // certified and not yet returned by Stable, the oldest first
}

// claim is an unconfirmed flag that has caused a snapshot. Until it expires, its replicas cannot cause another.
type claim struct {
	by      group.Set
	ordinal uint64
	left    int // other stable checkpoints until it expires
}

// spent is the replicas that have a claim.
func (c *schedule) spent() (all group.Set) {
	for _, claim := range c.claims {
		all = all.Union(claim.by)
	}
	return all
}

// Compare makes the follower track checkpoints for Due and Stable. expect says that the owner holds a snapshot.
func (s *State) Compare(expect bool) { s.schedule.on, s.schedule.eager = true, expect }

// begin forgets what the replicas of the previous epoch have said.
func (c *schedule) begin() {
	c.flagged, c.claims, c.stable = map[uint64]group.Set{}, nil, nil
}

// poll asks the replicas for their stable checkpoints when that is due.
func (s *State) poll(now clock.Instant) (due clock.Instant) {
	c, pause := &s.schedule, pollIdle
	if c.eager {
		pause = lookAgain
	}
	if now >= c.polled.Add(pause) {
		s.ask(s.group.All(), Question{Topic: Checkpoints})
		c.polled = now
	}
	return c.polled.Add(pause)
}

// hearFlags records and removes DueBit in the answer to a replica's open question for digests.
func (s *State) hearFlags(from group.ID, a *Answer) {
	w := &s.stream.witnesses[from.Index()]
	if !s.schedule.on || w.number == 0 || a.Number != w.number {
		return
	}
	for i := range a.Digests {
		d, ordinal := &a.Digests[i], w.ordinal+uint64(i)
		if d.Bytes&DueBit != 0 && ordinal > s.stream.taken {
			s.schedule.flagged[ordinal] = s.schedule.flagged[ordinal].With(from)
		}
		d.Bytes &^= DueBit
	}
}

// certified records a checkpoint that f+1 replicas have named.
func (c *schedule) certified(named Checkpoint) {
	if c.on && named.Ordinal != 0 {
		c.stable = append(c.stable[max(0, len(c.stable)+1-mostStable):], named)
		for i := range c.claims {
			c.claims[i].left--
		}
		c.claims = slices.DeleteFunc(c.claims, func(x claim) bool { return x.left == 0 || x.ordinal == named.Ordinal })
	}
}

// Due returns the ordinals of a batch after which a checkpoint may be made. The owner calls it once for every batch.
//
// One of the f+1 replicas that certify an ordinal is correct, so Byzantine replicas cannot hide a flag. Each of them
// can cause one needless snapshot in f+1 stable checkpoints. The owner may have to skip the snapshot that follows a
// needless one, so a higher rate would let them prevent all comparisons.
func (s *State) Due(batch []app.Record) (due []uint64) {
	c := &s.schedule
	for i := 0; c.on && i < len(batch); i++ {
		r := &batch[i]
		if r.Index != r.Total {
			continue
		}
		by := c.flagged[r.Ordinal]
		delete(c.flagged, r.Ordinal)
		switch {
		case by.Len() >= s.group.OneCorrect(),
			slices.ContainsFunc(c.stable, func(named Checkpoint) bool { return named.Ordinal == r.Ordinal }):
		case by.Minus(c.spent()) != 0:
			c.claims = append(c.claims, claim{by.Minus(c.spent()), r.Ordinal, s.group.OneCorrect()})
		default:
			continue
		}
		due = append(due, r.Ordinal)
	}
	return due
}

// Stable returns the oldest certified checkpoint up to an ordinal that it has not returned before.
func (s *State) Stable(applied uint64) (named Checkpoint, ok bool) {
	c := &s.schedule
	if ok = len(c.stable) > 0 && c.stable[0].Ordinal <= applied; ok {
		named, c.stable = c.stable[0], c.stable[1:]
	}
	return named, ok
}
