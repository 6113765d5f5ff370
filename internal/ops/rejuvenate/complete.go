package rejuvenate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime/internal/sys/chans"
)

// state is the phase of a schedule; see the package comment.
type state int

const (
	idle state = iota
	cleaning
	returning
	completing
)

// state returns the phase in which a schedule continues. Incomplete turns go before a cleaning that must be repeated.
func (m *Memory) state() state {
	switch {
	case m.Under != nil && m.Under.Ended:
		return returning
	case len(m.Incomplete) > 0:
		return completing
	case m.Under != nil:
		return cleaning
	}
	return idle
}

// Turn is a successful cleaning whose epoch some replicas may not have entered.
type Turn struct {
	Replica   int     `json:"replica"`
	Permanent string  `json:"permanent"`
	Epoch     uint32  `json:"epoch"`   // of the cluster, at the last check
	Seconds   float64 `json:"seconds"` // that the cleaning took

	// A restarted schedule asks all replicas again, and allows them the whole timeout.
	deadline time.Time
	session  string          // the replica's listed key at the last check
	entered  map[string]bool // by permanent key: the replicas that have reported a configuration with session
	behind   []Replica       // the others, at the last check
}

// IsIncomplete reports whether a turn of r is waiting for other replicas.
func (m *Memory) IsIncomplete(r Replica) bool {
	return slices.ContainsFunc(m.Incomplete, func(t Turn) bool { return t.Permanent == r.permanent() })
}

// observe records which replicas have entered the turn's epoch. It compares no epoch numbers, because a misled replica
// reports a higher one.
//
// The count restarts when the cleaned replica's key changes. An intruder can show the scheduler an epoch that has
// ended, with a key of its own, and the replicas that it keeps in that epoch have not retired this key.
//
// It also restarts when operators remove a replica that is behind. That replica can still be misled, and its key counts
// for each replica that has missed the removal.
func (t *Turn) observe(c Cluster) {
	removed := slices.ContainsFunc(t.behind, func(r Replica) bool {
		_, ok := c.find(r.permanent())
		return !ok
	})
	if r, _ := c.find(t.Permanent); t.entered == nil || r.session() != t.session || removed {
		t.session, t.entered = r.session(), map[string]bool{}
	}
	t.Epoch, t.behind = c.Epoch, nil
	for _, r := range c.Replicas {
		if !r.Behind {
			t.entered[r.permanent()] = true
		} else if !t.entered[r.permanent()] {
			t.behind = append(t.behind, r)
		}
	}
}

// finish continues until every successful cleaning is a complete turn.
func (s *Schedule) finish(ctx context.Context) (err error) {
	for err == nil {
		switch s.Memory.state() {
		case returning:
			err = s.returns(ctx)
		case completing:
			err = s.complete(ctx)
		case idle, cleaning:
			return nil
		}
	}
	return err
}

// confirm updates the incomplete turns, and reports those that are now complete.
func (s *Schedule) confirm(c Cluster) error {
	m := s.Memory
	newEpoch := slices.ContainsFunc(m.Incomplete, func(t Turn) bool { return t.Epoch != c.Epoch })
	for i := range m.Incomplete {
		m.Incomplete[i].observe(c)
	}
	if newEpoch {
		if err := m.save(); err != nil {
			return err
		}
	}
	for len(m.Incomplete) > 0 && len(m.Incomplete[0].behind) == 0 {
		t := m.Incomplete[0]
		if r, ok := c.find(t.Permanent); ok {
			t.Replica = r.ID
		}
		m.Incomplete, s.seen = m.Incomplete[1:], &c
		s.tell(Event{Event: EventReturned, Replica: t.Replica, Epoch: c.Epoch, Seconds: t.Seconds,
			Text: fmt.Sprintf("r%d is back after %.1f s, with a new key; epoch %d", t.Replica, t.Seconds, c.Epoch)})
		if err := m.save(); err != nil {
			return err
		}
	}
	return nil
}

// complete waits until all turns are complete, or cleans one replica that stays behind.
func (s *Schedule) complete(ctx context.Context) error {
	tell := s.teller("waiting for all replicas to enter the new epoch", slow)
	rostersDue := time.Now().Add(min(rosterTime, s.Patience))
	for end := time.Now().Add(s.Patience); ; {
		c, err := s.World.Look(ctx)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		bearable := err == nil && c.bearable()
		if err == nil {
			if err := s.confirm(c); err != nil || s.Memory.state() != completing {
				return err
			}
			err = errors.New(c.Trouble())
		}
		now := time.Now()
		next, overdue := s.overdue(now)
		switch ready := overdue && bearable; {
		case !ready && now.After(end):
			return fmt.Errorf("no replica can be taken offline: %w", err)
		case !ready, c.Collecting && time.Now().Before(rostersDue): // as in calm
		case s.hadExtra[next.permanent()]:
			return fmt.Errorf("r%d is unhealthy again after an extra turn: %s", next.ID, next.Problem)
		case !time.Now().Before(after(s.Memory.When(next), s.Pause)):
			s.hadExtra[next.permanent()] = true
			return s.clean(ctx, next)
		}
		tell(err.Error())
		if err := chans.Sleep(ctx, look); err != nil {
			return err
		}
	}
}

// overdue returns a replica that holds up the oldest incomplete turn, and for which waiting is no longer useful.
func (s *Schedule) overdue(now time.Time) (Replica, bool) {
	t := s.Memory.Incomplete[0]
	late := slices.DeleteFunc(slices.Clone(t.behind), func(r Replica) bool {
		return !r.Faulty && now.Before(t.deadline)
	})
	if len(late) == 0 {
		return Replica{}, false
	}
	return s.oldest(late), true
}

// incomplete adds the replicas that the operator must stop to an error that ends the schedule. The operator has to
// check them first: if only the scheduler is cut off, they can be a quorum of healthy replicas.
func (m *Memory) incomplete(cause error) error {
	var ids []int
	for _, t := range m.Incomplete {
		for _, r := range t.behind {
			ids = append(ids, r.ID)
		}
	}
	slices.Sort(ids)
	var names []string
	for _, id := range slices.Compact(ids) {
		names = append(names, fmt.Sprint("r", id))
	}
	who := strings.Join(names, " and ")
	if who == "" { // no check has succeeded since the restart
		who = "any replica in an earlier epoch"
	}
	t := m.Incomplete[0]
	return fmt.Errorf("cannot complete the turn of r%d, because %s may have missed epoch %d and still trust a retired "+
		"key: %w; stop %[2]s now, unless prime status on its machine shows epoch %[3]d, and do not restart a stopped "+
		"replica from its old data directory", t.Replica, who, t.Epoch, cause)
}
