package rejuvenate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/internal/sys/chans"
)

// look is the time between two looks at the cluster, while something is awaited.
const look = time.Second

// World is what a schedule sees and does.
type World interface {
	// Look says how the cluster is.
	Look(context.Context) (Cluster, error)
	// Clean has one replica cleaned and started again. It may return before that is over.
	Clean(context.Context, Replica) error
}

// Plan is what an operator wants.
type Plan struct {
	Every    time.Duration // between two regular turns
	Once     bool          // end when each replica was cleaned once
	Patience time.Duration // for a replica to come back, cleaned or by itself, or to enter an epoch
	Pause    time.Duration // before one replica can be cleaned again
}

// The kinds of events.
const (
	EventWaits    = "waits"    // for replicas that cannot be counted on
	EventRests    = "rests"    // until the next replica is due
	EventCleans   = "cleans"   // a replica
	EventReturned = "returned" // it did, with a new key, and all replicas have entered that epoch
	EventDone     = "done"     // each replica was cleaned once
)

// Event is what a schedule does.
type Event struct {
	Time    time.Time `json:"time"`
	Event   string    `json:"event"`
	Replica int       `json:"replica,omitempty"`
	Epoch   uint32    `json:"epoch,omitempty"`   // that the cluster is in
	Seconds float64   `json:"seconds,omitempty"` // that the cleaning has taken
	Text    string    `json:"text"`
}

// Schedule cleans the replicas of a cluster in turn.
type Schedule struct {
	Plan
	World  World
	Memory *Memory
	Tell   func(Event)

	seen     *Cluster        // when the last turn was complete
	hadExtra map[string]bool // by permanent key: the replicas with an extra turn before or after this regular one
}

// Run cleans one replica after the other until something is wrong, ctx ends or, if that is the plan, each was
// cleaned once.
func (s *Schedule) Run(ctx context.Context) error {
	err := s.run(ctx)
	if err != nil && !errors.Is(err, ctx.Err()) && len(s.Memory.Incomplete) > 0 {
		return s.Memory.incomplete(err)
	}
	return err
}

func (s *Schedule) run(ctx context.Context) error {
	m := s.Memory
	m.clamp(time.Now())
	if !s.Once {
		m.Cycle = time.Time{} // a later cycle must not count these turns
	} else if m.Cycle.IsZero() {
		m.Cycle = time.Now()
	}
	if err := s.resume(ctx); err != nil {
		return err
	}
	for s.seen == nil || !s.over(*s.seen) {
		if err := s.rest(ctx, after(m.Last, s.Every), "the next replica"); err != nil {
			return err
		}
		if err := s.regularTurn(ctx); err != nil {
			return err
		}
	}
	return s.end()
}

// regularTurn cleans the replica that was cleaned longest ago, unless the plan is complete. Unhealthy replicas get an
// extra turn first, but only one each: an intruder could otherwise avoid its own turn by disturbing them.
func (s *Schedule) regularTurn(ctx context.Context) error {
	m, began := s.Memory, time.Now()
	s.hadExtra = map[string]bool{}
	for {
		c, err := s.calm(ctx)
		if err != nil {
			return err
		}
		m.clamp(time.Now())
		next, ok := s.Next(c)
		if !ok {
			s.seen = &c
			return nil
		}
		if s.hadExtra[next.permanent()] {
			return fmt.Errorf("cannot rejuvenate r%d: r%d is unhealthy again after an extra turn: %s; repair or replace "+
				"r%[2]d, and restart the schedule", s.due(c).ID, next.ID, next.Problem)
		}
		if due := after(m.When(next), s.Pause); time.Now().Before(due) {
			if err := s.rest(ctx, due, fmt.Sprintf("r%d", next.ID)); err != nil {
				return err
			}
			continue // much may have happened
		}
		if !s.cleaned(next) && m.waitsSince(next).Equal(m.waitsSince(s.due(c))) {
			m.Last = began // so that the waits do not delay later turns
			return s.turn(ctx, next)
		}
		s.hadExtra[next.permanent()] = true
		if err := s.turn(ctx, next); err != nil {
			return err
		}
	}
}

// turn cleans a replica, and then any that stay behind.
func (s *Schedule) turn(ctx context.Context, r Replica) error {
	if err := s.clean(ctx, r); err != nil {
		return err
	}
	return s.finish(ctx)
}

// Next returns the replica whose turn it is: an unhealthy one, one whose turn has failed, or else the one that was
// cleaned longest ago. Leaders are spared only in a tie, because a replica can become the next leader by rotating its
// key. ok is false if the plan is complete.
func (s *Schedule) Next(c Cluster) (next Replica, ok bool) {
	waiting := c.sick() // nobody else may be away beside these
	if len(waiting) == 0 {
		waiting = slices.DeleteFunc(c.turns(), s.cleaned)
	}
	if len(waiting) == 0 {
		return next, false
	}
	if i := slices.IndexFunc(waiting, s.failed); i >= 0 {
		return waiting[i], true
	}
	return s.oldest(waiting), true
}

// due returns the replica that has the next regular turn, in this cycle or else in the next.
func (s *Schedule) due(c Cluster) Replica {
	if waiting := slices.DeleteFunc(c.turns(), s.cleaned); len(waiting) > 0 {
		return s.oldest(waiting)
	}
	return s.oldest(c.turns())
}

// oldest returns the replica that has waited longest.
func (s *Schedule) oldest(replicas []Replica) Replica {
	return slices.MinFunc(replicas, func(a, b Replica) int {
		return cmp.Or(s.Memory.waitsSince(a).Compare(s.Memory.waitsSince(b)), rank(a.spared)-rank(b.spared))
	})
}

// failed reports whether the last turn was that of r, and must be repeated.
func (s *Schedule) failed(r Replica) bool {
	under := s.Memory.Under
	return under != nil && !under.Ended && under.Permanent == r.permanent()
}

func rank(spared bool) int {
	if spared {
		return 1
	}
	return 0
}

// cleaned reports whether a replica was cleaned in the cycle, after which the schedule ends.
func (s *Schedule) cleaned(r Replica) bool {
	return s.Once && !s.Memory.Cycle.IsZero() && !s.Memory.When(r).Before(s.Memory.Cycle) && !s.failed(r)
}

// over reports whether nothing is left to be done.
func (s *Schedule) over(c Cluster) bool {
	_, ok := s.Next(c)
	return !ok
}

func (s *Schedule) end() error {
	s.Memory.Cycle = time.Time{}
	s.tell(Event{Event: EventDone, Text: "each replica was rejuvenated once"})
	return s.Memory.save()
}

// followInterval is the time between two queries of the cluster while no turn is due. The plan assumes that an
// intrusion takes longer than Every, so a small part of that suffices.
func (p Plan) followInterval() time.Duration { return max(time.Minute, p.Every/100) }

// rest waits until a replica is due. It follows reconfigurations meanwhile, so that the scheduler stops trusting the
// key of a replica that operators have replaced.
func (s *Schedule) rest(ctx context.Context, due time.Time, who string) error {
	left := time.Until(due)
	if left <= 0 {
		return ctx.Err()
	}
	s.tell(Event{Event: EventRests,
		Text: fmt.Sprintf("%s is due at %s", who, due.Local().Format(time.DateTime))})
	end := time.Now().Add(left) // unlike due, it does not depend on the wall clock
	tell := s.teller("cannot update the saved configuration", 0)
	for time.Until(end) > s.followInterval() {
		if err := chans.Sleep(ctx, s.followInterval()); err != nil {
			return err
		}
		_, err := s.World.Look(ctx)
		if err != nil && ctx.Err() == nil { // the next turn fails if it persists
			tell(err.Error())
		}
	}
	return chans.Sleep(ctx, time.Until(end))
}

// after is so long after a time that was noted. A clock may have been put back since then: that holds nothing
// up.
func after(noted time.Time, long time.Duration) time.Time {
	if noted.IsZero() || noted.After(time.Now()) {
		return time.Time{}
	}
	return noted.Add(long)
}

// rosterTime is how long a rejuvenation waits for replicas that are copying signed rosters.
const rosterTime = 15 * time.Second

// calm waits until a replica can be taken away.
func (s *Schedule) calm(ctx context.Context) (Cluster, error) {
	tell := s.teller("waiting until a replica can be taken offline", 0)
	rostersDue := time.Now().Add(min(rosterTime, s.Patience))
	for end := time.Now().Add(s.Patience); ; {
		c, err := s.World.Look(ctx)
		if ctx.Err() != nil {
			return c, ctx.Err()
		}
		trouble := c.Trouble()
		if err != nil {
			trouble = err.Error()
		} else {
			s.Memory.Track(c, time.Now())
		}
		switch {
		case trouble == "" && c.Collecting && time.Now().Before(rostersDue): // the next disk may have one of f+1 copies
		case trouble == "":
			return c, nil
		case err == nil && c.bearable() && (c.hopeless() || !time.Now().Before(end)):
			return c, nil
		case time.Now().Before(end):
		case err == nil:
			return c, fmt.Errorf("no replica can be taken offline: %s; fix that, and restart the schedule, because r%d "+
				"is due", trouble, s.due(c).ID)
		default:
			return c, fmt.Errorf("no replica can be taken offline: %s; fix that, and restart the schedule", trouble)
		}
		if trouble != "" {
			tell(trouble)
		}
		if err := chans.Sleep(ctx, look); err != nil {
			return c, err
		}
	}
}

// repeatTold is how long a schedule says nothing new about what it waits for.
const repeatTold = 10 * time.Second

// teller tells why a schedule waits, if it does so for longer than first.
func (s *Schedule) teller(what string, first time.Duration) func(why string) {
	told, next := "", time.Now().Add(first)
	return func(why string) {
		if now := time.Now(); why != told && !now.Before(next) {
			told, next = why, now.Add(repeatTold)
			s.tell(Event{Event: EventWaits, Text: what + ": " + why})
		}
	}
}

// clean runs the command for one replica.
func (s *Schedule) clean(ctx context.Context, r Replica) error {
	s.Memory.Under = &Cleaning{Replica: fmt.Sprintf("r%d", r.ID), Permanent: r.permanent(),
		Session: r.session(), Since: time.Now()}
	if err := s.Memory.save(); err != nil {
		return err
	}
	text := fmt.Sprintf("rejuvenating r%d", r.ID)
	if r.Problem != "" {
		text += " before its turn: " + r.Problem
	}
	s.tell(Event{Event: EventCleans, Replica: r.ID, Text: text})
	// What has begun is not left half done because somebody wants the schedule to end.
	limited, cancel := context.WithTimeoutCause(context.WithoutCancel(ctx), s.Patience,
		fmt.Errorf("it did not finish within %s", s.Patience))
	defer cancel()
	if err := s.World.Clean(limited, r); err != nil {
		return fmt.Errorf("cannot rejuvenate r%d: the command failed: %w; the schedule begins with r%d when you restart it",
			r.ID, err, r.ID)
	}
	return s.ended(true)
}

// ended notes whether the command need not run again for the replica that is being cleaned.
func (s *Schedule) ended(well bool) error {
	s.Memory.Under.Ended = well
	return s.Memory.save()
}

// resume continues the turn that an earlier run began. Only the command's success counts as a cleaning, because an
// intruder can rotate the replica's key, too.
func (s *Schedule) resume(ctx context.Context) error {
	s.hadExtra = map[string]bool{}
	for i := range s.Memory.Incomplete { // before the first query, so that they expire before complete gives up
		s.Memory.Incomplete[i].deadline = time.Now().Add(s.Patience)
	}
	under := s.Memory.Under
	if under == nil {
		return s.finish(ctx)
	}
	c, err := s.settled(ctx)
	if err == nil {
		err = s.confirm(c)
	}
	if err != nil {
		return err
	}
	r, ok := c.find(under.Permanent)
	switch {
	case !ok: // operators have replaced it
		s.Memory.Under = nil
	case under.Ended:
		return s.finish(ctx)
	case r.Problem != "" && c.bearable():
		s.hadExtra[r.permanent()] = len(s.Memory.Incomplete) > 0 // then this is no regular turn
		return s.turn(ctx, r)
	}
	s.Memory.Last = time.Time{}
	if err := s.Memory.save(); err != nil {
		return err
	}
	if err := s.finish(ctx); err != nil || !s.failed(r) || r.session() == under.Session {
		return err
	}
	// The replica would otherwise be down until its peers accept another rotation.
	return s.rest(ctx, time.Now().Add(s.Pause), under.Replica)
}

// settled is the cluster as soon as it can be told how it is.
func (s *Schedule) settled(ctx context.Context) (Cluster, error) {
	for end := time.Now().Add(s.Patience); ; {
		c, err := s.World.Look(ctx)
		if err == nil || time.Now().After(end) {
			return c, err
		}
		if err := chans.Sleep(ctx, look); err != nil {
			return c, err
		}
	}
}

// errSameKey says that a cleaning has left an intruder the replica's key.
var errSameKey = errors.New("it still runs with its previous key: the command must run prime recover --dir DIR " +
	"while the replica is stopped")

// slow is how long a replica may be away before anything is said of that.
const slow = 10 * time.Second

// returns waits until the replica is back, after the command has succeeded. It can only reject that success: the
// command alone knows whether the new key is the cleaned machine's.
func (s *Schedule) returns(ctx context.Context) error {
	under := s.Memory.Under
	tell := s.teller("waiting for "+under.Replica, slow)
	for end := time.Now().Add(s.Patience); ; {
		c, err := s.World.Look(ctx)
		if err == nil {
			if err := s.confirm(c); err != nil {
				return err
			}
		}
		r, ok := c.find(under.Permanent)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil:
		case !ok:
			return fmt.Errorf("%s left the cluster during its rejuvenation", under.Replica)
		case r.Problem != "":
			err = errors.New(r.Problem)
		case r.session() == under.Session:
			err = errSameKey
		case c.Changing: // the key may be an intruder's, which the next epoch replaces
			err = errors.New(c.Trouble())
		default:
			return s.returned(c, r)
		}
		if time.Now().After(end) {
			return errors.Join(fmt.Errorf("%s is not back within %s: %w; the schedule begins with this replica when you "+
				"restart it", under.Replica, s.Patience, err), s.ended(false))
		}
		tell(err.Error())
		if err := chans.Sleep(ctx, look); err != nil {
			return err
		}
	}
}

// returned notes that a replica is back. Its turn is complete at once if no replica is behind.
func (s *Schedule) returned(c Cluster, r Replica) error {
	took, back := time.Since(s.Memory.Under.Since), time.Now()
	if s.Memory.Under.Since.Before(s.Memory.Cycle) { // the turn of an earlier schedule does not count for this cycle
		back = s.Memory.Cycle.Add(-time.Nanosecond)
	}
	s.Memory.Cleaned[r.permanent()], s.Memory.Under = back, nil
	s.Memory.Incomplete = append(s.Memory.Incomplete, Turn{Replica: r.ID, Permanent: r.permanent(), Epoch: c.Epoch,
		Seconds: took.Seconds(), deadline: time.Now().Add(s.Patience)})
	return errors.Join(s.Memory.save(), s.confirm(c))
}

func (s *Schedule) tell(e Event) {
	e.Time = time.Now()
	s.Tell(e)
}
