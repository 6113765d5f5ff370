// Package survey asks the replicas of a cluster for their state, and finds the configuration that is running. It
// accepts only what f+1 replicas report, and verifies the reconfigurations since the operator's own copy.
package survey

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/errkind"
)

const (
	// Timeout is how long a replica has to report its state.
	Timeout = 5 * time.Second
	// historyTimeout is how long a replica has to send the reconfiguration history.
	historyTimeout = time.Minute
)

// ErrUnavailable is the kind of error for a cluster in which too few replicas respond or agree.
var ErrUnavailable = errors.New("too few replicas are available")

// Member is a replica and its response.
type Member struct {
	config.Replica
	State operator.State
	Err   error // why it did not respond
}

// Running is a cluster as its replicas describe it.
type Running struct {
	config.Cluster
	Operators *reconfig.Operators // may sign the next change; nil if there are none
	Members   []Member            // by ID
}

// Now is the time against which the cluster checks the deadline of a change: the later of this machine's clock and
// ordered time. That is the (f+1)-th highest that replicas report, so f faulty ones cannot extend a deadline.
func (c *Running) Now() time.Time {
	var reported []int64
	for _, m := range c.Members {
		if m.Err == nil {
			reported = append(reported, m.State.Time)
		}
	}
	slices.Sort(reported)
	now := time.Now()
	if at := len(reported) - 1 - c.F; at >= 0 && reported[at] > now.UnixNano() {
		return time.Unix(0, reported[at])
	}
	return now
}

// Ask asks a replica one question.
func Ask[T any](ctx context.Context, r config.Replica, limit time.Duration,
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

// All asks replicas how they are, all at once.
func All(ctx context.Context, replicas []config.Replica) []Member {
	return allWithin(ctx, replicas, Timeout)
}

// allWithin is All that gives each of them so much time.
func allWithin(ctx context.Context, replicas []config.Replica, limit time.Duration) []Member {
	members := make([]Member, len(replicas))
	var all sync.WaitGroup
	for i, r := range replicas {
		all.Go(func() {
			state, err := Ask(ctx, r, limit, (*operator.Conn).State)
			members[i] = Member{r, state, err}
		})
	}
	all.Wait()
	return members
}

// Find asks the replicas of a cluster which configuration runs. known is the one that the operator has. It may be of an
// older epoch, and operators are those who could sign changes then, if that is known.
func Find(ctx context.Context, known config.Cluster, operators *reconfig.Operators) (*Running, error) {
	return FindWithin(ctx, known, operators, Timeout)
}

// FindWithin is Find that gives each replica so much time to answer.
func FindWithin(ctx context.Context, known config.Cluster, operators *reconfig.Operators,
	limit time.Duration) (*Running, error) {
	for {
		sizes, err := known.Group()
		if err != nil {
			return nil, err
		}
		c := &Running{Cluster: known, Members: allWithin(ctx, known.Replicas, limit)}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		epoch, digest, ok := newest(c.Members, sizes.OneCorrect())
		if !ok {
			if last := traced(ctx, known, operators); last != nil {
				known, operators = last.Next, &last.Operators
				continue
			}
			return c, errkind.Mark(fmt.Errorf("fewer than %d replicas agree on the current configuration (see above); "+
				"if replicas were replaced, copy %s from a replica directory", sizes.OneCorrect(), config.ClusterFile),
				ErrUnavailable)
		}
		c.Operators = vouched(c.Members, sizes.OneCorrect())
		switch {
		case epoch == known.Epoch && digest == known.Digest():
			return c, nil
		case epoch <= known.Epoch:
			return c, errkind.Invalid(fmt.Errorf("%s differs from the replicas' configuration in epoch %d (digest %x); "+
				"copy the file from a replica directory", config.ClusterFile, epoch, digest[:8]))
		}
		then := cmp.Or(operators, c.Operators, &reconfig.Operators{})
		if known, operators, err = c.follow(ctx, then, digest); err != nil {
			return c, err
		}
	}
}

// traced is the change that has begun the running epoch, if most replicas have other keys by now than those of a
// configuration; nil if none can be proven.
func traced(ctx context.Context, known config.Cluster, operators *reconfig.Operators) *reconfig.Change {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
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

// Ending reports whether a change has been decided that ends the epoch.
func (c *Running) Ending() bool {
	say := 0
	for _, m := range c.Members {
		if m.Err == nil && m.State.Epoch == c.Epoch && m.State.Ending > 0 {
			say++
		}
	}
	return say > c.F
}

// newest is the newest epoch, and its configuration's digest, that so many replicas say alike.
func newest(members []Member, least int) (epoch uint32, digest [32]byte, found bool) {
	type said struct {
		epoch  uint32
		digest [32]byte
	}
	count := map[said]int{}
	for _, m := range members {
		s := said{m.State.Epoch, m.State.Config}
		if m.Err != nil {
			continue
		}
		if count[s]++; count[s] >= least && s.epoch >= epoch {
			epoch, digest, found = s.epoch, s.digest, true
		}
	}
	return epoch, digest, found
}

// vouched is the operators that so many replicas say alike, nil if there are none.
func vouched(members []Member, least int) *reconfig.Operators {
	count := map[string]int{}
	for _, m := range members {
		if m.Err != nil || m.State.Operators == nil {
			continue
		}
		text := string(m.State.Operators.Encode())
		if count[text]++; count[text] >= least {
			return m.State.Operators
		}
	}
	return nil
}

// follow gets the changes since the epoch that is known from a replica, and checks them.
func (c *Running) follow(ctx context.Context, operators *reconfig.Operators,
	digest [32]byte) (next config.Cluster, then *reconfig.Operators, err error) {
	err = errors.New("no replica returned the reconfiguration history")
	for _, m := range c.Members {
		if m.Err != nil || m.State.Config != digest {
			continue
		}
		var chain []*reconfig.Document
		chain, err = Ask(ctx, m.Replica, historyTimeout,
			func(o *operator.Conn, ctx context.Context) ([]*reconfig.Document, error) {
				return o.Chain(ctx, c.Epoch)
			})
		if err != nil {
			continue
		}
		cluster, after, followed := reconfig.Follow(c.Cluster, *operators, chain)
		if err = followed; err == nil && len(chain) > 0 && cluster.Digest() == digest {
			if c.confirms(ctx, chain[len(chain)-1]) {
				return cluster, &after, nil
			}
			err = errors.New("too few replicas confirm the addresses of the last reconfiguration")
		}
	}
	return next, nil, fmt.Errorf("%s is from epoch %d, and no valid chain of reconfigurations leads from it to the "+
		"current configuration (%w); copy it and %s from a replica directory",
		config.ClusterFile, c.Epoch, err, reconfig.OperatorsFile)
}

// confirms reports whether the addresses can be trusted in a document that one replica has shown, and that leads to the
// digest of the running configuration. No signature covers the addresses in a key rotation or a reset.
func (c *Running) confirms(ctx context.Context, d *reconfig.Document) bool {
	next := &d.Change.Next
	same := func(a, b config.Replica) bool {
		return a.PeerAddress == b.PeerAddress && a.ClientAddress == b.ClientAddress
	}
	if d.Change.NamedByNext() || d.Change.Renewal == nil && d.Change.Reset == nil ||
		slices.EqualFunc(c.Replicas, next.Replicas, same) {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	_, own, err := ed25519.GenerateKey(nil)
	if err != nil {
		return false
	}
	shown := operator.Following(ctx, operator.Replicas(next), next.F+1, own, next.Epoch-1)
	return shown != nil && shown.Digest() == d.Digest()
}

// Behind is how many ordinals a replica has to catch up with; 0 if no more than those that are under way.
func (c *Running) Behind(m Member) uint64 {
	var most uint64
	for _, other := range c.Members {
		most = max(most, other.State.Executed)
	}
	if missing := most - m.State.Executed; m.Err == nil && missing > uint64(c.Limits.OrdinalWindow) {
		return missing
	}
	return 0
}

// Print shows how the replicas are.
func (c *Running) Print(out io.Writer) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, m := range c.Members {
		switch behind := c.Behind(m); {
		case errors.Is(m.Err, operator.ErrOlder):
			fmt.Fprintf(w, "r%d\ttoo old\t%v\n", m.ID, m.Err)
		case m.Err != nil:
			fmt.Fprintf(w, "r%d\taway\t%v\n", m.ID, m.Err)
		case behind > 0:
			fmt.Fprintf(w, "r%d\tepoch %d\tversion %s\t%d ordinals behind\n", m.ID, m.State.Epoch, m.State.Version, behind)
		default:
			fmt.Fprintf(w, "r%d\tepoch %d\tversion %s\n", m.ID, m.State.Epoch, m.State.Version)
		}
	}
	_ = w.Flush()
}

// History is all changes that a replica knows, if they lead to what runs.
func (c *Running) History(ctx context.Context, m Member) ([]*reconfig.Document, error) {
	if m.Err != nil {
		return nil, m.Err
	}
	if m.State.Config != c.Digest() {
		return nil, errors.New("it has a different configuration")
	}
	chain, err := Ask(ctx, m.Replica, historyTimeout,
		func(o *operator.Conn, ctx context.Context) ([]*reconfig.Document, error) { return o.Chain(ctx, 0) })
	return chain, cmp.Or(err, reconfig.Linked(chain, c.Cluster))
}
