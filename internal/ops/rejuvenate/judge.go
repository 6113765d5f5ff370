package rejuvenate

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/sys/health"
)

// running is what a replica says that takes part in everything.
const running = "running"

// Answer is what a replica says of itself, or why it says nothing.
type Answer struct {
	operator.State
	Err error
}

// Replica is one replica as it is now.
type Replica struct {
	config.Replica
	Problem string // why it cannot be counted on; empty: it can
	Faulty  bool   // that is proven: it will not come right by itself
	Behind  bool   // it does not report the running configuration, so it may still trust retired keys
	Leads   bool
	spared  bool // it leads, or is to lead the next epoch: better to clean another one now
}

// permanent names the replica whatever happens to its number and its session key.
func (r Replica) permanent() string { return hex.EncodeToString(r.Permanent()) }

func (r Replica) session() string { return hex.EncodeToString(r.PublicKey) }

// Cluster is a cluster as it is now.
type Cluster struct {
	Epoch    uint32
	Replicas []Replica // by id
	Away     int       // how many replicas may be away at a time, the one that is cleaned among them
	Changing bool      // another epoch is about to begin
	Stalled  bool      // a correct replica reports that the cluster orders nothing, so no key could be rotated
	// Unstable says that a correct replica reports differing states or overdue checkpoints. A turn could then erase
	// the only correct state, and its key rotation might never end.
	Unstable bool
	// Collecting says that a replica, which may be faulty, has not finished copying signed rosters.
	Collecting bool
}

// Judge says how the replicas of a cluster are, from what each has answered, by id. What f of them say about
// others, or about how far everybody should be, changes nothing.
func Judge(c config.Cluster, said []Answer) (Cluster, error) {
	sizes, err := c.Group()
	if err != nil {
		return Cluster{}, err
	}
	j := judge{c, sizes, said}
	// With k = 0 one has to be away all the same: until it is back the others can do without no other.
	now := Cluster{Epoch: c.Epoch, Away: max(sizes.K(), 1)}
	now.Changing = j.say(func(s Answer) bool { return s.Ending > 0 })
	now.Stalled = j.say(func(s Answer) bool { return monitor.Condition(s.Health) == monitor.Stalled })
	now.Unstable = j.say(func(s Answer) bool { return s.Votes != nil && (s.Votes.Differ || s.Votes.Overdue) })
	now.Collecting = j.count(func(s Answer) bool { return s.Collecting }) > 0
	then := int(sizes.Leader(group.FirstView(c.Epoch + 1)))
	for i, r := range c.Replicas {
		leads := j.say(func(s Answer) bool { return s.Leader == r.ID })
		faulty := j.say(func(s Answer) bool { return slices.Contains(s.Faulty, r.ID) })
		now.Replicas = append(now.Replicas, Replica{Replica: r, Problem: j.problem(r.ID, said[i], faulty),
			Faulty: faulty, Behind: !j.current(said[i]), Leads: leads, spared: leads || r.ID == then})
	}
	return now, nil
}

type judge struct {
	config.Cluster
	sizes group.Group
	said  []Answer
}

// say reports whether a correct replica of the running epoch says something.
func (j judge) say(what func(Answer) bool) bool { return j.count(what) >= j.sizes.OneCorrect() }

func (j judge) count(what func(Answer) bool) (count int) {
	for _, s := range j.said {
		if s.Err == nil && s.Epoch == j.Epoch && what(s) {
			count++
		}
	}
	return count
}

// reached is an ordinal that a correct replica has executed, and no liar can push it.
func (j judge) reached() uint64 {
	var executed []uint64
	for _, s := range j.said {
		if s.Err == nil && s.Epoch == j.Epoch {
			executed = append(executed, s.Executed)
		}
	}
	slices.SortFunc(executed, func(a, b uint64) int { return cmp.Compare(b, a) })
	if len(executed) < j.sizes.OneCorrect() {
		return 0
	}
	return executed[j.sizes.F()]
}

// current reports whether an answer names the running configuration.
func (j judge) current(s Answer) bool {
	return s.Err == nil && s.Epoch == j.Epoch && s.Config == j.Digest()
}

// problem is why a replica cannot be counted on.
func (j judge) problem(id int, s Answer, faulty bool) string {
	reached := j.reached()
	connected := j.count(func(other Answer) bool { return slices.Contains(other.Connected, id) })
	switch {
	case faulty:
		return "other replicas have proof that it is faulty"
	case s.Err != nil:
		return s.Err.Error()
	case !j.current(s):
		return fmt.Sprintf("it is in epoch %d, and the cluster in epoch %d", s.Epoch, j.Epoch)
	case s.Doing != running:
		return "it is " + s.Doing
	case s.Executed < reached && reached-s.Executed > uint64(j.Limits.OrdinalWindow):
		return fmt.Sprintf("it is %d ordinals behind", reached-s.Executed)
	case connected < j.sizes.Quorum()-1:
		return fmt.Sprintf("%d others are connected to it, and a quorum is %d replicas", connected,
			j.sizes.Quorum())
	}
	return healthProblems[monitor.Condition(s.Health)]
}

// healthProblems describes the conditions in which a replica cannot be counted on. Busy is not among them: load must
// not postpone the rejuvenation of the replica that causes it.
var healthProblems = map[monitor.Condition]string{
	monitor.Unhealthy:   "it reports a local fault, such as a hung disk or application",
	monitor.Unavailable: "it is catching up, or its application is not ready",
	monitor.Stalled:     "it cannot get updates ordered",
}

// Trouble is why no replica can be taken away now; empty if one can.
func (c Cluster) Trouble() string {
	var problems []string
	if c.Changing {
		problems = append(problems, "the next epoch is about to begin")
	}
	if c.Unstable {
		problems = append(problems, fmt.Sprintf("checkpoints do not become stable (health warning %s or %s)",
			health.StatesDiffer, health.CheckpointOverdue))
	}
	for _, r := range c.Replicas {
		if r.Problem != "" {
			problems = append(problems, fmt.Sprintf("r%d: %s", r.ID, r.Problem))
		}
	}
	return strings.Join(problems, "; ")
}

// sick are the replicas that cannot be counted on.
func (c Cluster) sick() (sick []Replica) {
	for _, r := range c.Replicas {
		if r.Problem != "" {
			sick = append(sick, r)
		}
	}
	return sick
}

// bearable reports whether those that are away can be cleaned: there are no more of them than may be away.
func (c Cluster) bearable() bool {
	return !c.Changing && !c.Stalled && !c.Unstable && len(c.sick()) <= c.Away
}

// turns is the replicas in the order in which epochs are led, from the one after the next: nobody is away for
// its cleaning when it is to lead.
func (c Cluster) turns() []Replica {
	n := len(c.Replicas)
	first := int(group.FirstView(c.Epoch+2)-1) % n
	return append(slices.Clone(c.Replicas[first:]), c.Replicas[:first]...)
}

// hopeless reports whether waiting helps none of those that cannot be counted on.
func (c Cluster) hopeless() bool {
	return !slices.ContainsFunc(c.sick(), func(r Replica) bool { return !r.Faulty })
}

// find is a replica by its permanent key.
func (c Cluster) find(permanent string) (Replica, bool) {
	i := slices.IndexFunc(c.Replicas, func(r Replica) bool { return r.permanent() == permanent })
	if i < 0 {
		return Replica{}, false
	}
	return c.Replicas[i], true
}
