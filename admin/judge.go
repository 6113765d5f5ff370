package admin

import (
	"strings"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/health"
)

// states are all states that a replica can be in.
var states = []string{
	node.StateRunning, node.StateRestoring, node.StateDraining, node.StateApplicationWaits, node.StateApplicationBehind,
	node.StateApplicationFailed, node.StateStarting, node.StateJoining, node.StateLeaving, node.StateRenewing,
	node.StateResetting, node.StateCutOff, node.StateCrashed, node.StateClosed, node.StateWaiting,
}

// state is the word of a replica's state, without details.
func state(s *prime.Status) string {
	word, _, _ := strings.Cut(s.State, ":")
	return word
}

// assess returns the replica's own assessment, which also covers causes that no other field of the status shows.
func assess(s *prime.Status) monitor.Health {
	if s.Health.Condition != "" {
		return s.Health
	}
	return node.Assess((*node.Status)(s))
}

// unhealthy says why the process does not work; nothing if it does. One that works may still not be ready.
func unhealthy(s *prime.Status) []string {
	if word := state(s); word == node.StateCrashed || word == node.StateClosed {
		return []string{"the replica has stopped: " + s.State}
	}
	if h := assess(s); !h.Live {
		return h.Reasons
	}
	return nil
}

// warnings says that the replica's clock disagrees with ordered time. That fails no probe: the replica works, and all
// replicas may have the warning at once, for years.
func warnings(s *prime.Status) (all []string) {
	for _, t := range s.Troubles {
		if t.Name == health.Clock {
			all = append(all, t.Text)
		}
	}
	return all
}

// readiness says why updates should go to another replica; nothing if this one is ready.
func readiness(s *prime.Status) []string { return assess(s).Reasons }

// behind is how many ordinals others are known to have executed and this replica has not.
func behind(s *prime.Status) uint64 { return max(s.CatchUp.Target, s.Executed) - s.Executed }
