// Package survey asks the replicas of a cluster for their state. If the operator's copy of the configuration is
// outdated, it first finds the running one with a succession.Search.
package survey

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"slices"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/conf/peerinfo"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/choice"
	"github.com/primebft/prime/internal/sys/errkind"
)

const (
	// Timeout is how long a replica has to report its state.
	Timeout = 5 * time.Second
	// settlePoll is the pause before replicas are asked again that have confirmed an epoch, but do not run it yet.
	settlePoll = 50 * time.Millisecond
	// historyTimeout is how long a replica has to send the reconfiguration history.
	historyTimeout = time.Minute
)

// ErrUnavailable is the kind of error for a cluster in which too few replicas respond or agree.
var ErrUnavailable = errkind.ErrUnavailable

// Member is a replica and its response.
type Member = peerinfo.Member

// Running is a cluster as its replicas describe it.
type Running struct {
	config.Cluster
	Operators *reconfig.Operators // as reported (see ProveOperators); nil if there are none
	Members   []Member            // by ID
	// LocalAddress is not nil if Cluster has an address that the replicas dispute. It must then not be passed to them.
	LocalAddress error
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

// All asks all replicas of a cluster for their state. Once a quorum has responded, the rest get only a grace period.
func All(ctx context.Context, c config.Cluster) []Member {
	return Some(ctx, c.Replicas, len(c.Replicas)-c.F-c.K)
}

// Some is like All for any replicas, of which the given number suffice.
func Some(ctx context.Context, replicas []config.Replica, enough int) []Member {
	return states(ctx, replicas, Timeout, choice.AtLeast(enough, responded))
}

func responded(m Member) bool { return m.Err == nil }

func states(ctx context.Context, replicas []config.Replica, limit time.Duration, enough func([]Member) bool) []Member {
	return choice.All(ctx, operator.Names(replicas), enough, func(ctx context.Context, i int) Member {
		start := time.Now()
		state, err := Ask(ctx, replicas[i], limit, (*operator.Conn).State)
		if closedByPeer(err) { // a replica closes its connections when an epoch ends, and answers new ones in the next
			state, err = Ask(ctx, replicas[i], (limit - time.Since(start)).Round(time.Millisecond), (*operator.Conn).State)
		}
		return Member{Replica: replicas[i], State: state, Err: err}
	})
}

func closedByPeer(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) ||
		errors.Is(err, syscall.EPIPE)
}

// First returns the first answer that one of the members gives without an error; see [choice.First].
func First[T any](ctx context.Context, members []Member, ask func(context.Context, Member) (T, error)) (T, error) {
	return choice.First(ctx, names(members), func(ctx context.Context, i int) (T, error) { return ask(ctx, members[i]) })
}

func names(members []Member) []string {
	var replicas []config.Replica
	for _, m := range members {
		replicas = append(replicas, m.Replica)
	}
	return operator.Names(replicas)
}

// Find asks the replicas of a cluster which configuration runs. known is the one that the operator has. It may be of an
// older epoch, and operators are those who could sign changes then, if that is known. If the context has an address
// book, the result has the announced addresses, and the book keeps the operator's own.
func Find(ctx context.Context, known config.Cluster, operators *reconfig.Operators) (*Running, error) {
	return find(ctx, known, operators, Timeout, false)
}

// FindWithin is Find for a caller that acts on a replica's absence. Each gets the whole limit, even beside a quorum.
func FindWithin(ctx context.Context, known config.Cluster, operators *reconfig.Operators,
	limit time.Duration) (*Running, error) {
	return find(ctx, known, operators, limit, true)
}

func find(ctx context.Context, known config.Cluster, operators *reconfig.Operators, limit time.Duration,
	everyone bool) (*Running, error) {
	ctx = choice.Remember(ctx)
	c, err := findEpoch(ctx, known, operators, limit, everyone)
	if c == nil || addressbook.From(ctx) == nil || c.Epoch != known.Epoch || err != nil && !everyone {
		return c, err
	}
	if c.takeAnnounced(ctx) && err == nil && len(c.with(c.Digest())) < len(c.Members) && c.LocalAddress == nil {
		return findEpoch(ctx, c.Cluster, operators, limit, everyone) // the others may answer at their announced addresses
	}
	return c, cmp.Or(ctx.Err(), err)
}

func findEpoch(ctx context.Context, known config.Cluster, operators *reconfig.Operators, limit time.Duration,
	everyone bool) (*Running, error) {
	for settled := time.Now(); ; {
		sizes, err := known.Group()
		if err != nil {
			return nil, err
		}
		c := &Running{Cluster: known, Members: states(ctx, known.Replicas, limit, func(heard []Member) bool {
			_, _, agreed := newest(heard, sizes.Quorum())
			return agreed && !everyone
		})}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		c.Operators = c.agreedOperators()
		if !c.mayBeOutdated(sizes.Quorum()) {
			if err := c.check(); err == nil || !time.Now().Before(settled) {
				return c, err
			}
			<-time.After(settlePoll)
			continue
		}
		search := succession.Search{Dialer: operator.Dialer{}, Anchor: known, Operators: operators, Pending: true,
			Book: addressbook.From(ctx)}
		next, err := search.Find(ctx)
		switch {
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case reconfig.LastOriginal(&next) > reconfig.LastOriginal(&known):
			known, operators, settled = next, nil, time.Now().Add(limit)
		case err != nil && !errors.Is(err, succession.ErrUnconfirmed):
			return c, err
		default:
			return c, c.check()
		}
	}
}

// mayBeOutdated reports whether a replica shows signs of a later epoch, and no quorum runs this one.
func (c *Running) mayBeOutdated(quorum int) bool {
	moved := func(m Member) bool {
		return m.State.Epoch > c.Epoch || errors.As(m.Err, new(*clientwire.OtherKeyError))
	}
	return len(c.with(c.Digest())) < quorum &&
		(slices.ContainsFunc(c.Members, moved) || reconfig.IsTranslation(&c.Cluster))
}

// check returns an error unless f+1 replicas run the configuration.
func (c *Running) check() error {
	switch epoch, digest, ok := newest(c.Members, c.F+1); {
	case !ok || epoch > c.Epoch:
		return errkind.Mark(fmt.Errorf("fewer than %d replicas agree on the current configuration (see above); "+
			"if replicas were replaced, %s", c.F+1, reconfig.TrustedFilesRemedy), ErrUnavailable)
	case digest != c.Digest():
		return errkind.Invalid(fmt.Errorf("%s differs from the replicas' configuration in epoch %d (digest %x); %s",
			config.ClusterFile, epoch, digest[:8], reconfig.TrustedFilesRemedy))
	}
	return nil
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

// agreedOperators returns the operators that f+1 replicas report for this configuration, or nil. Other replicas do not
// count, because a correct one that lags still reports retired operators.
func (c *Running) agreedOperators() *reconfig.Operators {
	said, byText := map[int]string{}, map[string]*reconfig.Operators{}
	for _, m := range c.with(c.Digest()) {
		if o := m.State.Operators; o != nil {
			text := string(o.Encode())
			said[m.ID], byText[text] = text, o
		}
	}
	text, _ := succession.Agreed(succession.MembersOf(&c.Cluster), func(id int) (string, bool) {
		return said[id], said[id] != ""
	})
	return byText[text]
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

// History returns all changes since the first epoch. If the first replica that responds has only the last ones, as a
// rebuilt or faulty replica may, it returns the longest of the Histories.
func (c *Running) History(ctx context.Context) ([]*reconfig.Document, error) {
	chain, err := First(ctx, c.with(c.Digest()), c.history)
	if err != nil || len(chain) == int(c.Epoch)-1 {
		return chain, err
	}
	return slices.MaxFunc(c.Histories(ctx), func(a, b []*reconfig.Document) int { return len(a) - len(b) }), ctx.Err()
}

// Histories returns the changes that each replica knows, or nil unless they lead to the running configuration.
func (c *Running) Histories(ctx context.Context) [][]*reconfig.Document {
	chains := make([][]*reconfig.Document, len(c.Members))
	quorum := choice.AtLeast(len(c.Members)-c.F-c.K, func(err error) bool { return err == nil })
	choice.All(ctx, operator.Names(c.Replicas), quorum, func(ctx context.Context, i int) (err error) {
		chains[i], err = c.history(ctx, c.Members[i])
		return err
	})
	return chains
}

func (c *Running) history(ctx context.Context, m Member) ([]*reconfig.Document, error) {
	chain, err := changes(ctx, m, 0)
	if err = cmp.Or(err, reconfig.Linked(chain, c.Cluster)); err != nil {
		return nil, fmt.Errorf("r%d: %w", m.ID, err)
	}
	return chain, nil
}

// with returns the members that report the configuration with a digest.
func (c *Running) with(digest [32]byte) []Member {
	return slices.DeleteFunc(slices.Clone(c.Members), func(m Member) bool {
		return m.Err != nil || m.State.Config != digest
	})
}

// changes asks a replica for the reconfigurations after an epoch.
func changes(ctx context.Context, m Member, after uint32) ([]*reconfig.Document, error) {
	return Ask(ctx, m.Replica, historyTimeout,
		func(o *operator.Conn, ctx context.Context) ([]*reconfig.Document, error) { return o.Chain(ctx, after) })
}
