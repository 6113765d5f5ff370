package change

import (
	"fmt"
	"slices"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/peerinfo"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/errkind"
)

// Member is a replica and its response.
type Member = peerinfo.Member

// Base is the running epoch as its members describe it.
type Base struct {
	*config.Cluster
	Operators *reconfig.Operators
	Members   []Member // by ID
}

// Started returns how many of the given new replicas run. It may stop counting at needed.
type Started func(fresh []config.Replica, needed int) int

// Advance makes an edited configuration that of the epoch after the running one.
func Advance(running config.Cluster, next *config.Cluster) {
	next.Epoch++
	next.FormerF = reconfig.FormerF(running, *next)
	next.RulesSince = reconfig.RulesSince(running, *next)
}

// Quorum returns the quorum of a valid configuration.
func Quorum(c config.Cluster) int { return group.MustNew(c.F, c.K).Quorum() }

// Stays reports whether a replica is in the next configuration. Its ID may be another one there.
func Stays(r config.Replica, next config.Cluster) bool {
	return slices.ContainsFunc(next.Replicas, func(n config.Replica) bool { return n.PublicKey.Equal(r.PublicKey) })
}

// Staying returns the members that are in the next configuration.
func Staying(members []Member, next config.Cluster) []Member {
	return slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return !Stays(m.Replica, next) })
}

// Needed returns how many new members the next quorum needs beside the voters.
func Needed(next config.Cluster, voters []Member) int {
	return max(0, Quorum(next)-len(Staying(voters, next)))
}

// Fresh returns the replicas of the next configuration that are not in this one.
func (b Base) Fresh(next config.Cluster) []config.Replica {
	return slices.DeleteFunc(slices.Clone(next.Replicas), func(r config.Replica) bool { return Stays(r, *b.Cluster) })
}

// CheckAbsent refuses the ID of an absent replica that is no member.
func (b Base) CheckAbsent(named []int) error {
	for _, id := range named {
		if _, ok := b.Replica(id); !ok {
			return errkind.Invalid(fmt.Errorf("--absent: r%d is not a replica of this cluster", id))
		}
	}
	return nil
}

// Voters returns the replicas that must vote for the next configuration, and the IDs of all others. It refuses a change
// that would leave either epoch without a quorum, or if a replica that stays cannot vote and is not named as absent.
func (b Base) Voters(next config.Cluster, named []int, started Started) (voters []Member, absent []int, err error) {
	if err := b.CheckAbsent(named); err != nil {
		return nil, nil, err
	}
	var unnamed, why []string
	for _, m := range b.Members {
		obstacle, isNamed := b.obstacle(m, next), slices.Contains(named, m.ID)
		if obstacle != "" {
			why = append(why, fmt.Sprintf("r%d: %s", m.ID, obstacle))
		}
		if obstacle == "" && !isNamed {
			voters = append(voters, m)
			continue
		}
		absent = append(absent, m.ID)
		if !isNamed && Stays(m.Replica, next) {
			unnamed = append(unnamed, fmt.Sprintf("--absent r%d", m.ID))
		}
	}
	reasons := ""
	if len(why) > 0 {
		reasons = " (" + strings.Join(why, "; ") + ")"
	}
	if quorum := Quorum(*b.Cluster); len(voters) < quorum {
		return nil, nil, Unavailable("a change needs the votes of %d replicas, but only %d can vote%s; restore the other "+
			"replicas first", quorum, len(voters), reasons)
	}
	there, fresh := len(Staying(voters, next)), b.Fresh(next)
	if needed := Needed(next, voters); needed > 0 && len(fresh) > 0 {
		if next.FormerF > 0 && there <= next.FormerF {
			return nil, nil, Unavailable("the next epoch would stall: %d remaining replicas must confirm a lower f to the new "+
				"ones, but only %d would be available%s; restore the others, or add the new replicas in a separate change",
				next.FormerF+1, there, reasons)
		}
		there += started(fresh, needed)
	}
	if there < Quorum(next) {
		return nil, nil, Unavailable("the next epoch would stall: it needs %d of its %d replicas, but only %d would be "+
			"available%s; restore the unreachable replicas, or write the change to a file with --out, join the new replicas "+
			"with that file, and submit it when they are running", Quorum(next), len(next.Replicas), there, reasons)
	}
	if len(unnamed) > 0 {
		return nil, nil, Unavailable("not all replicas can vote%s; fix them, or add %s to proceed and let them catch up "+
			"later", reasons, strings.Join(unnamed, " "))
	}
	return voters, absent, nil
}

// obstacle is why a replica cannot vote for the next configuration; empty if it can.
func (b Base) obstacle(m Member, next config.Cluster) string {
	switch {
	case m.Err != nil:
		return m.Err.Error()
	case m.State.Ending > 0:
		return "another change is ending its epoch; wait for the next epoch"
	case m.State.Epoch != b.Epoch || m.State.Config != b.Digest():
		return fmt.Sprintf("it is in epoch %d", m.State.Epoch)
	case m.State.Operators == nil:
		return "it has no operator keys; see prime operators"
	case !slices.Equal(m.State.Operators.Encode(), b.Operators.Encode()):
		return "its operator keys differ from those of the other replicas; check its " + reconfig.OperatorsFile
	case m.State.Rules < next.Rules:
		return fmt.Sprintf("its binary supports only protocol versions (rules) 1 to %d; upgrade it", m.State.Rules)
	}
	return ""
}

// Unsettled reports whether a member is leaving the epoch, or has not reached it.
func (b Base) Unsettled() bool {
	return slices.ContainsFunc(b.Members, func(m Member) bool {
		return m.Err == nil && (m.State.Ending > 0 || m.State.Epoch != b.Epoch)
	})
}

// Ends reports whether a member says that some change has been committed in this epoch.
func (b Base) Ends(m Member) bool {
	return m.Err == nil && (m.State.Ending > 0 || m.State.Epoch > b.Epoch)
}

// Ended reports whether f+1 members say so.
func (b Base) Ended(reports []Member) bool {
	return len(slices.DeleteFunc(slices.Clone(reports), func(m Member) bool { return !b.Ends(m) })) > b.F
}

// Unavailable formats an error that matches errkind.ErrUnavailable.
func Unavailable(format string, args ...any) error {
	return errkind.Mark(fmt.Errorf(format, args...), errkind.ErrUnavailable)
}
