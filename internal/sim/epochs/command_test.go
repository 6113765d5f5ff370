package epochs

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/sim/simtest"
)

// runCommands calls start in a working cluster, and returns the cluster with its trace three seconds later.
func runCommands(t *testing.T, start func(*simulation)) (*simulation, string) {
	t.Helper()
	var trace strings.Builder
	s := stableCluster(0, 0)
	s.Trace = &trace
	s.After(time.Second, func() { start(s) })
	s.After(4*time.Second, func() { s.over = true })
	if s.run(); s.Violation != nil {
		t.Fatalf("%s\n%s", s.Violation.What, &trace)
	}
	return s, trace.String()
}

// signHistory signs a change of limits.history that survives key rotations.
func (s *simulation) signHistory(history int) *epoch {
	signed := reconfig.Change{Next: s.newest.Cluster, Until: s.deadline(time.Hour)}
	signed.Next.Limits.History = history
	signed.AllowRebase(&s.newest.Cluster)
	return s.sign(s.newest, signed)
}

// TestCompetingCommands runs two commands for different changes at once. Only the winner may report success.
func TestCompetingCommands(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	for kind, loses := range map[change.Kind]string{change.Ordinary: "replanning", change.Signed: "rebasing"} {
		s, trace := runCommands(t, func(s *simulation) {
			s.submitChange(kind, s.signHistory(500))
			s.submitChange(kind, s.signHistory(600))
		})
		if s.report.Epochs != 1 || strings.Count(trace, "ends as done") != 1 ||
			strings.Count(trace, "ends as refused while "+loses) != 1 {
			t.Errorf("want one epoch, one success and one refusal while %s:\n%s", loses, trace)
		}
	}
}

// TestCommandAfterRotation lets a key rotation end the epoch during the vote. The command must succeed in the next.
func TestCommandAfterRotation(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	for _, kind := range []change.Kind{change.Ordinary, change.Signed} {
		s, trace := runCommands(t, func(s *simulation) {
			m := s.machines[0]
			m.keys = append(m.keys, m.deriveKey(1))
			s.proposeKey(m, s.newest)
			s.submitChange(kind, s.signHistory(500))
			s.plan.changes = 2
		})
		voted := func(e *epoch) bool { return e.document.ByOperators() && e.before == s.epochs[0] && len(e.votes) > 0 }
		if !slices.ContainsFunc(s.epochs[1:], voted) || !strings.Contains(trace, "epoch 3 ends as done") {
			t.Errorf("kind %d: want votes in epoch 1, and success in epoch 2:\n%s", kind, trace)
		}
	}
}

// TestTrialWithoutNewMembers submits a change without the command's checks. Its next quorum needs a new member, so the
// remaining replicas must vote only once that runs.
func TestTrialWithoutNewMembers(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	s, trace := runCommands(t, func(s *simulation) {
		e := s.newest
		signed := reconfig.Change{Next: e.Cluster, Until: s.deadline(time.Hour)}
		members := append(slices.Clone(e.machines[:4]), s.addMachine(false), s.addMachine(false))
		signed.Next.Replicas = e.entries(members)
		next := s.sign(e, signed)
		members[0].Stop()
		s.collectVotes(next)
		if next.voters.Len() != 2 {
			t.Errorf("%s have voted, want only the two removed replicas", next.voters)
		}
		s.join(members[4], next)
		s.collectVotes(next)
	})
	if s.report.Epochs != 1 {
		t.Errorf("%d epochs have ended, want 1:\n%s", s.report.Epochs, trace)
	}
}
