package change

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

var limits = Limits{Poll: 200 * time.Millisecond, Settle: 5 * time.Second, Agree: 15 * time.Second,
	Epoch: 10 * time.Minute}

// world is what has really happened. Its rules are written without the machine's tables.
type world struct {
	confirmed bool
	exposed   bool // a replica has something with which it can still commit the change
	ours      bool // the change is committed
	stale     bool // a key rotation or a rival has ended the epoch that the plan is based on
	rival     bool // another operators' change is committed
	twin      bool // it has the same result
}

// state is a call between two actions.
type state struct {
	machine Machine
	world   world
	now     clock.Instant
}

// meanwhile returns the worlds that replicas and other operators can make of w.
func (w world) meanwhile(o Options) []world {
	all := []world{w}
	if w.ours || w.rival {
		return all
	}
	if w.exposed {
		all = append(all, world{confirmed: w.confirmed, ours: true, stale: w.stale})
	}
	if o.Kind == Ordinary || o.Kind == Signed {
		all = append(all, world{confirmed: w.confirmed, stale: true, exposed: w.exposed && o.Rebasable},
			world{confirmed: w.confirmed, stale: true, rival: true},
			world{confirmed: w.confirmed, stale: true, rival: true, twin: true})
	}
	return all
}

// perform yields each way in which an action can end. It can fail or be interrupted before and after its effect.
func (w world) perform(o Options, a Action, yield func(Outcome, world)) {
	when := func(possible bool, outcomes ...Outcome) {
		for _, outcome := range outcomes {
			if possible {
				yield(outcome, w)
			}
		}
	}
	when(true, Failed, Interrupted)
	canCommit := !w.ours && !w.rival && (!w.stale || o.Rebasable)
	switch a.Stage {
	case Surveying, Replanning, Rebasing:
		canMove := canCommit || (o.Kind == Ordinary && !w.ours && !w.twin)
		when(w.ours || w.twin, InEffect)
		when(w.stale && !w.ours && !canCommit, Overtaken)
		when(a.Stage == Surveying, Again, OK)
		when(!a.Late, Unsettled)
		if w.stale && canMove && !a.Late {
			w.stale, w.rival = false, false
			when(true, Moved, OK)
		}
	case Sealing:
		when(!a.Late, Again)
		when(true, OK)
	case Confirming:
		w.confirmed = true
		when(true, OK)
	case Signing:
		when(true, OK)
		when(o.Kind != Reset, Deferred)
	case TryingSigned, Voting:
		w.exposed = canCommit
		when(true, OK)
		when(a.Stage == Voting, Again)
	case Deciding:
		when(w.ours || w.stale, OK)
	case Offering:
		w.exposed = o.Kind == ForcedFile // a file without a submission key is enough to make a survivor accept
		when(true, OK)
	case Ending, Tracing:
		when(w.ours || w.twin, OK)
		when((w.ours || w.twin) && a.Stage == Tracing, InEffect)
		when(w.stale, Overtaken)
	case Accepting, Consenting:
		when(a.Stage == Consenting, Deferred) // too few operators have signed, so nothing is exposed
		w.exposed = true
		when(true, Failed, Interrupted)
		w.exposed, w.ours = false, true
		when(true, OK)
	default:
		when(true, OK)
	}
	when(true, Failed, Interrupted)
}

// successors yields the states after the next action, which takes the given time.
func (s state) successors(took time.Duration, yield func(Outcome, state)) {
	a, ok := s.machine.Next(s.now)
	if !ok {
		return
	}
	s.world.perform(s.machine.options, a, func(o Outcome, w world) {
		next := state{machine: s.machine, now: s.now.Add(took)}
		next.machine.Done(next.now, o, nil)
		next.machine.tries = min(next.machine.tries, voteRounds) // more make no difference
		for _, next.world = range w.meanwhile(s.machine.options) {
			yield(o, next)
		}
	})
}

// check compares the claim of a stage with the world, because the call can be killed there.
func (s state) check() error {
	w, stage := s.world, s.machine.state.Stage
	switch {
	case stage.Claim() == Unchanged && (w.exposed || w.ours):
		return fmt.Errorf("%s claims that nothing has changed", stage)
	case stage.Claim() == Effective && !w.ours && !w.twin:
		return fmt.Errorf("%s claims that the change is committed", stage)
	case !w.confirmed && (w.exposed || stage == Signing):
		return fmt.Errorf("the change is not confirmed in %s", stage)
	}
	return nil
}

// TestEveryStage tries every outcome of every stage, with every interference between two actions.
func TestEveryStage(t *testing.T) {
	used := map[string]bool{}
	for _, o := range []Options{{Kind: Ordinary}, {Kind: Signed}, {Kind: Signed, Rebasable: true}, {Kind: Forced},
		{Kind: ForcedFile}, {Kind: Resumed}, {Kind: Reset}} {
		o.Limits = limits
		first := state{machine: *New(o, 0), world: world{ours: o.Kind == Resumed}}
		seen, reached := map[state]bool{first: true}, map[Stage]bool{}
		for queue := []state{first}; len(queue) > 0; queue = queue[1:] {
			s := queue[0]
			if err := s.check(); err != nil {
				t.Fatalf("%v: %+v", err, s)
			}
			reached[s.machine.state.Stage] = true
			for _, took := range []time.Duration{0, time.Hour} {
				s.successors(took, func(outcome Outcome, next state) {
					used[fmt.Sprint(s.machine.state.Stage, outcome)] = true
					if !seen[next] && next.now.Sub(0) <= 2*time.Hour {
						seen[next], queue = true, append(queue, next)
					}
				})
			}
		}
		if i := slices.IndexFunc(paths[o.Kind], func(s Stage) bool { return !reached[s] }); i >= 0 {
			t.Errorf("%+v never reaches %s", o, paths[o.Kind][i])
		}
		wantEnd(t, seen)
	}
	for stage, row := range branches {
		for outcome := range row {
			if !used[fmt.Sprint(stage, outcome)] {
				t.Errorf("%s never has outcome %d", stage, outcome)
			}
		}
	}
}

// wantEnd checks that every call ends once its actions take time.
func wantEnd(t *testing.T, states map[state]bool) {
	t.Helper()
	for range 20 {
		later := map[state]bool{}
		for s := range states {
			s.successors(time.Hour, func(_ Outcome, next state) { later[next] = true })
		}
		states = later
	}
	if len(states) > 0 {
		t.Errorf("a call does not end: %+v", slices.Collect(maps.Keys(states))[0])
	}
}
