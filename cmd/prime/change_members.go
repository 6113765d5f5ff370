package main

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/operator"
)

const (
	askTimeout = 5 * time.Second        // for a replica to say how it is
	statePoll  = 200 * time.Millisecond // between two such questions, while something is awaited
)

// member is a replica as it answers an operator.
type member struct {
	config.Replica
	state operator.State
	err   error // that it does not answer
}

// runningCluster is a cluster as its replicas describe it.
type runningCluster struct {
	config.Cluster
	operators *reconfig.Operators // who may sign its next change; nil: nobody yet
	members   []member            // by id
}

// now is the time against which the cluster checks the deadline of a change: the later of this machine's clock and
// ordered time. That is the (f+1)-th highest that replicas report, so f faulty ones cannot extend a deadline.
func (c *runningCluster) now() time.Time {
	var reported []int64
	for _, m := range c.members {
		if m.err == nil {
			reported = append(reported, m.state.Time)
		}
	}
	slices.Sort(reported)
	now := time.Now()
	if at := len(reported) - 1 - c.F; at >= 0 && reported[at] > now.UnixNano() {
		return time.Unix(0, reported[at])
	}
	return now
}

// ask asks a replica one question.
func ask[T any](ctx context.Context, r config.Replica, limit time.Duration,
	question func(*operator.Conn, context.Context) (T, error)) (answer T, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("no response within %s", limit))
	defer cancel()
	defer func() {
		if err != nil && ctx.Err() != nil {
			err = context.Cause(ctx)
		}
	}()
	_, own, err := ed25519.GenerateKey(nil) // anybody may ask: what counts is signed by operators
	if err != nil {
		return answer, err
	}
	conn, err := operator.Dial(ctx, r.ClientAddress, r.PublicKey, own)
	if err != nil {
		return answer, err
	}
	defer conn.Close()
	return question(conn, ctx)
}

// survey asks replicas how they are, all at once.
func survey(ctx context.Context, replicas []config.Replica) []member {
	return surveyFor(ctx, replicas, askTimeout)
}

// surveyFor is survey that gives each of them so much time.
func surveyFor(ctx context.Context, replicas []config.Replica, limit time.Duration) []member {
	members := make([]member, len(replicas))
	var all sync.WaitGroup
	for i, r := range replicas {
		all.Go(func() {
			state, err := ask(ctx, r, limit, (*operator.Conn).State)
			members[i] = member{r, state, err}
		})
	}
	all.Wait()
	return members
}

// find asks the replicas of a cluster which configuration runs. known is the one that the operator has. It may be of an
// older epoch, and operators are those who could sign changes then, if that is known.
func find(ctx context.Context, known config.Cluster, operators *reconfig.Operators) (*runningCluster, error) {
	return findFor(ctx, known, operators, askTimeout)
}

// findFor is find that gives each replica so much time to answer.
func findFor(ctx context.Context, known config.Cluster, operators *reconfig.Operators,
	limit time.Duration) (*runningCluster, error) {
	for {
		sizes, err := known.Group()
		if err != nil {
			return nil, err
		}
		c := &runningCluster{Cluster: known, members: surveyFor(ctx, known.Replicas, limit)}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		epoch, digest, ok := newest(c.members, sizes.OneCorrect())
		if !ok {
			if last := traced(ctx, known, operators); last != nil {
				known, operators = last.Next, &last.Operators
				continue
			}
			return c, fmt.Errorf("fewer than %d replicas agree on the current configuration (see above); "+
				"if replicas were replaced, copy %s from a replica directory", sizes.OneCorrect(), config.ClusterFile)
		}
		c.operators = vouched(c.members, sizes.OneCorrect())
		switch {
		case epoch == known.Epoch && digest == known.Digest():
			return c, nil
		case epoch <= known.Epoch:
			return c, usageError(fmt.Errorf("%s differs from the replicas' configuration in epoch %d (digest %x); "+
				"copy the file from a replica directory", config.ClusterFile, epoch, digest[:8]))
		}
		then := cmp.Or(operators, c.operators, &reconfig.Operators{})
		if known, operators, err = c.follow(ctx, then, digest); err != nil {
			return c, err
		}
	}
}

// traced is the change that has begun the running epoch, if most replicas have other keys by now than those of a
// configuration; nil if none can be proven.
func traced(ctx context.Context, known config.Cluster, operators *reconfig.Operators) *reconfig.Change {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	_, own, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil
	}
	chain := operator.Trace(ctx, known, operators, own)
	if len(chain) == 0 {
		return nil
	}
	return &chain[len(chain)-1].Change
}

// ending reports whether a change has been decided that ends the epoch.
func (c *runningCluster) ending() bool {
	say := 0
	for _, m := range c.members {
		if m.err == nil && m.state.Epoch == c.Epoch && m.state.Ending > 0 {
			say++
		}
	}
	return say > c.F
}

// newest is the newest epoch, and its configuration's digest, that so many replicas say alike.
func newest(members []member, least int) (epoch uint32, digest [32]byte, found bool) {
	type said struct {
		epoch  uint32
		digest [32]byte
	}
	count := map[said]int{}
	for _, m := range members {
		s := said{m.state.Epoch, m.state.Config}
		if m.err != nil {
			continue
		}
		if count[s]++; count[s] >= least && s.epoch >= epoch {
			epoch, digest, found = s.epoch, s.digest, true
		}
	}
	return epoch, digest, found
}

// vouched is the operators that so many replicas say alike, nil if there are none.
func vouched(members []member, least int) *reconfig.Operators {
	count := map[string]int{}
	for _, m := range members {
		if m.err != nil || m.state.Operators == nil {
			continue
		}
		text := string(m.state.Operators.Encode())
		if count[text]++; count[text] >= least {
			return m.state.Operators
		}
	}
	return nil
}

// follow gets the changes since the epoch that is known from a replica, and checks them.
func (c *runningCluster) follow(ctx context.Context, operators *reconfig.Operators,
	digest [32]byte) (next config.Cluster, then *reconfig.Operators, err error) {
	err = errors.New("no replica returned the reconfiguration history")
	for _, m := range c.members {
		if m.err != nil || m.state.Config != digest {
			continue
		}
		var chain []*reconfig.Document
		chain, err = ask(ctx, m.Replica, voteTimeout,
			func(o *operator.Conn, ctx context.Context) ([]*reconfig.Document, error) {
				return o.Chain(ctx, c.Epoch)
			})
		if err != nil {
			continue
		}
		cluster, after, followed := reconfig.Follow(c.Cluster, *operators, chain)
		if err = followed; err == nil && cluster.Digest() == digest {
			return cluster, &after, nil
		}
	}
	return next, nil, fmt.Errorf("%s is from epoch %d, and no valid chain of reconfigurations leads from it to the "+
		"current configuration (%w); copy it and %s from a replica directory",
		config.ClusterFile, c.Epoch, err, reconfig.OperatorsFile)
}

// behind is how many ordinals a replica has to catch up with; 0 if no more than those that are under way.
func (c *runningCluster) behind(m member) uint64 {
	var most uint64
	for _, other := range c.members {
		most = max(most, other.state.Executed)
	}
	if missing := most - m.state.Executed; m.err == nil && missing > uint64(c.Limits.OrdinalWindow) {
		return missing
	}
	return 0
}

// print shows how the replicas are.
func (c *runningCluster) print(out io.Writer) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, m := range c.members {
		switch behind := c.behind(m); {
		case errors.Is(m.err, operator.ErrOlder):
			fmt.Fprintf(w, "r%d\ttoo old\t%v\n", m.ID, m.err)
		case m.err != nil:
			fmt.Fprintf(w, "r%d\taway\t%v\n", m.ID, m.err)
		case behind > 0:
			fmt.Fprintf(w, "r%d\tepoch %d\tversion %s\t%d ordinals behind\n", m.ID, m.state.Epoch, m.state.Version, behind)
		default:
			fmt.Fprintf(w, "r%d\tepoch %d\tversion %s\n", m.ID, m.state.Epoch, m.state.Version)
		}
	}
	_ = w.Flush()
}

// obstacle is why a replica cannot vote for the next configuration; empty if it can.
func (c *runningCluster) obstacle(m member, next config.Cluster) string {
	switch {
	case m.err != nil:
		return m.err.Error()
	case m.state.Ending > 0:
		return "another change is ending its epoch; wait for the next epoch"
	case m.state.Epoch != c.Epoch || m.state.Config != c.Digest():
		return fmt.Sprintf("it is in epoch %d", m.state.Epoch)
	case m.state.Operators == nil:
		return "it has no operator keys; see prime operators"
	case !slices.Equal(m.state.Operators.Encode(), c.operators.Encode()):
		return "its operator keys differ from those of the other replicas; check its " + reconfig.OperatorsFile
	case m.state.Rules < next.Rules:
		return fmt.Sprintf("its binary supports only protocol versions (rules) 1 to %d; upgrade it", m.state.Rules)
	}
	return ""
}

// goesOn reports whether a replica is in the next configuration. Its id may be another one there.
func goesOn(r config.Replica, next config.Cluster) bool {
	return slices.ContainsFunc(next.Replicas, func(n config.Replica) bool { return n.PublicKey.Equal(r.PublicKey) })
}

// voters are the replicas that can vote for a change to the next configuration, and absent the ids of all others. It
// refuses what would leave either epoch without a quorum. later says that new replicas may still be started before the
// change is submitted. It also refuses to go on without a replica that nobody has named, unless that is to leave.
func (c *runningCluster) voters(ctx context.Context, next config.Cluster, named []int,
	later bool) (voters []member, absent []int, err error) {
	now, err := c.Group()
	if err != nil {
		return nil, nil, err
	}
	then, err := next.Group()
	if err != nil {
		return nil, nil, err
	}
	for _, id := range named {
		if _, ok := c.Replica(id); !ok {
			return nil, nil, usageError(fmt.Errorf("--absent: r%d is not a replica of this cluster", id))
		}
	}
	var unnamed, why []string
	there := 0
	for _, m := range c.members {
		stays, obstacle := goesOn(m.Replica, next), c.obstacle(m, next)
		if obstacle != "" {
			why = append(why, fmt.Sprintf("r%d: %s", m.ID, obstacle))
		}
		switch {
		case slices.Contains(named, m.ID):
			absent = append(absent, m.ID)
		case obstacle != "":
			absent = append(absent, m.ID)
			if stays {
				unnamed = append(unnamed, fmt.Sprintf("--absent r%d", m.ID))
			}
		default:
			voters = append(voters, m)
			if stays {
				there++
			}
		}
	}
	reasons := ""
	if len(why) > 0 {
		reasons = " (" + strings.Join(why, "; ") + ")"
	}
	if len(voters) < now.Quorum() {
		return nil, nil, fmt.Errorf(
			"a change needs the votes of %d replicas, but only %d can vote%s; restore the other replicas first",
			now.Quorum(), len(voters), reasons)
	}
	if there < then.Quorum() {
		there += c.newcomers(ctx, next, later)
	}
	if there < then.Quorum() {
		return nil, nil, fmt.Errorf("the next epoch would stall: it needs %d of its %d replicas, but only %d would be "+
			"available%s; restore the unreachable replicas, or write the change to a file with --out, join the new replicas "+
			"with that file, and submit it when they are running", then.Quorum(), then.N(), there, reasons)
	}
	if len(unnamed) > 0 {
		return nil, nil, fmt.Errorf("not all replicas can vote%s; fix them, or add %s to proceed and let them catch up later",
			reasons, strings.Join(unnamed, " "))
	}
	return voters, absent, nil
}

// fresh are the replicas of the next configuration that are not in this one.
func (c *runningCluster) fresh(next config.Cluster) (fresh []config.Replica) {
	for _, r := range next.Replicas {
		if !goesOn(r, c.Cluster) {
			fresh = append(fresh, r)
		}
	}
	return fresh
}

// newcomers counts the new replicas of the next configuration that run already, or all of them if they have time.
func (c *runningCluster) newcomers(ctx context.Context, next config.Cluster, later bool) int {
	fresh := c.fresh(next)
	if later {
		return len(fresh)
	}
	count := 0
	for _, m := range survey(ctx, fresh) {
		if m.err == nil && m.state.Rules >= next.Rules {
			count++
		}
	}
	return count
}
