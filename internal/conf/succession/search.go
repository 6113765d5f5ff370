package succession

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/choice"
)

const (
	dialTimeout = 5 * time.Second // the default of Search.DialTimeout
	searchTime  = time.Minute     // limit of one call of Next or Complete
)

// Results of a search other than an epoch.
var (
	// ErrCurrent means that the replicas know no epoch after the anchor.
	ErrCurrent = errors.New("the replicas report no later epoch")
	// ErrUnconfirmed means that too few trusted replicas agree.
	ErrUnconfirmed = errors.New("cannot find the cluster's current epoch")
)

// Dialer connects to client addresses. Package operator implements it.
type Dialer interface {
	// Dial accepts any key that the peer proves.
	Dial(ctx context.Context, address string) (Conn, error)
}

// Conn is a connection to an untrusted peer. Its methods bound what they read, and return when their context ends.
type Conn interface {
	Key() ed25519.PublicKey
	// Current returns the peer's statement, or nothing if it knows no epoch after the given one.
	Current(ctx context.Context, after uint32) (*Statement, error)
	// Configuration returns the whole text that the statement about a recent epoch names.
	Configuration(ctx context.Context, epoch uint32) (string, error)
	// Next returns at most one document: the first after an epoch.
	Next(ctx context.Context, after uint32) ([]*reconfig.Document, error)
	// Rosters returns a chain that trusted.Follow has accepted.
	Rosters(ctx context.Context, trusted Roster, to uint32) (Chain, error)
	// StoredRosters returns the unverified rosters of at most Window epochs.
	StoredRosters(ctx context.Context, from, to uint32, offer Chain) (Chain, error)
	Close() error
}

// Search finds the current epoch for a party that is not a replica. Its invariants are:
//
//  1. It accepts an epoch only on equal, recent statements by more than f members of one trusted roster, more than the
//     anchor's f of them at the anchor's addresses; or else on [Witnesses].
//  2. Everything that it returns is covered by that agreement, including the addresses, which no roster contains.
//  3. It never returns to an earlier epoch. It returns the anchor's epoch only to replace a translation.
//  4. A slow or silent replica does not delay a result that the others can confirm.
type Search struct {
	Dialer Dialer
	// Anchor needs ID, Epoch, F, and the replicas' keys and client addresses. Documents can replace missing rosters
	// only if it is a complete configuration.
	Anchor      config.Cluster
	Operators   *reconfig.Operators // of the anchor; nil if they are not known
	DialTimeout time.Duration       // 0 is 5 s
	// Pending also accepts a forced reconfiguration that has not been completed, for the operators who must complete it.
	Pending bool
	// Book has the party's own addresses, and may be nil. Next enters each epoch that it finds there.
	Book *addressbook.Book
}

// Next returns a later epoch than the anchor. That is usually the current one, but lagging replicas can confirm an
// earlier one. The error is ErrCurrent, wraps ErrUnconfirmed, or says why the confirmed configuration is unusable.
func (s Search) Next(ctx context.Context) (*Found, error) {
	ctx, cancel := context.WithTimeout(ctx, searchTime)
	p := newPoll(s)
	defer p.running.Wait()
	defer cancel()
	found, err := p.run(ctx)
	if err == nil {
		s.Book.Enter(found.Cluster, found.onlyRotatedSince(&s.Anchor))
	}
	return found, err
}

// Find returns the complete configuration of the newest epoch that it can confirm, or the anchor if that is current.
// It refuses settings that this version does not support.
func (s Search) Find(ctx context.Context) (config.Cluster, error) {
	for advanced := false; ; advanced = true {
		found, err := s.Next(ctx)
		if errors.Is(err, ErrCurrent) || advanced && errors.Is(err, ErrUnconfirmed) {
			return s.Anchor, nil
		}
		if err == nil {
			err = cmp.Or(s.Complete(ctx, found), found.Unsupported)
		}
		if err != nil {
			return s.Anchor, err
		}
		s.Anchor, s.Operators = found.Cluster, found.operators
	}
}

// Complete fetches the lists that a found epoch lacks. One replica suffices, because the agreed statement has the hash.
func (s Search) Complete(ctx context.Context, f *Found) error {
	if !f.Partial {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, searchTime)
	defer cancel()
	var addresses, others []string
	for _, i := range rand.Perm(len(f.Cluster.Replicas)) { // all clients ask at the same time
		at := s.Book.Candidates(f.Cluster.Replicas[i].PublicKey, f.Cluster.Replicas[i].ClientAddress)
		addresses, others = append(addresses, at[0]), append(others, at[1:]...)
	}
	addresses = append(addresses, others...)
	text, err := choice.First(ctx, addresses, func(ctx context.Context, i int) (string, error) {
		c, err := s.dial(ctx, addresses[i])
		if err != nil {
			return "", err
		}
		defer c.Close()
		text, err := c.Configuration(ctx, f.Cluster.Epoch)
		if err == nil && textSum(text) != f.statement.Sum {
			err = fmt.Errorf("%s returned another one", addresses[i])
		}
		return text, err
	})
	if err != nil {
		return fmt.Errorf("%w: no replica returned the configuration of epoch %d (%w); check that the replicas are "+
			"reachable", ErrUnconfirmed, f.Cluster.Epoch, err)
	}
	return f.CompleteWith(text)
}

// CompleteWith is [Search.Complete] with a text that one replica has sent.
func (f *Found) CompleteWith(text string) error {
	if textSum(text) != f.statement.Sum {
		return fmt.Errorf("the text is not the configuration of epoch %d", f.Cluster.Epoch)
	}
	whole, err := reconfig.ParseTolerant("the replicas' "+config.ClusterFile, []byte(text))
	if err == nil {
		f.Configuration, f.Partial = whole, false
	}
	return err
}

func (s Search) dial(ctx context.Context, address string) (Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(s.DialTimeout, dialTimeout))
	defer cancel()
	return s.Dialer.Dial(ctx, address)
}

// dialMember connects to a replica that must prove its key.
func (s Search) dialMember(ctx context.Context, r config.Replica) (Conn, error) {
	return addressbook.Dial(ctx, s.Book, r.PublicKey, r.ClientAddress,
		func(ctx context.Context, at string) (Conn, error) {
			c, err := s.dial(ctx, at)
			if err == nil && !r.PublicKey.Equal(c.Key()) {
				_ = c.Close()
				return nil, fmt.Errorf("%s has another key than r%d", at, r.ID)
			}
			return c, err
		}, func(c Conn) { _ = c.Close() })
}

// forAnswer limits the wait for one answer, which may contain a whole document.
func (s Search) forAnswer(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, 4*cmp.Or(s.DialTimeout, dialTimeout))
}

// document returns the document that began an epoch, or nil if the peer lacks it.
func (s Search) document(ctx context.Context, c Conn, epoch uint32) (*reconfig.Document, error) {
	ctx, cancel := s.forAnswer(ctx)
	defer cancel()
	next, err := c.Next(ctx, epoch-1)
	if err != nil || len(next) == 0 || next[0].Change.Epoch != epoch || next[0].Change.Cluster != s.Anchor.ID {
		return nil, err
	}
	return next[0], nil
}

// quorum is how many of the anchor's replicas can be expected to answer. A client may list only some of them.
func (s Search) quorum() int { return max(s.Anchor.F+1, len(s.Anchor.Replicas)-s.Anchor.F-s.Anchor.K) }

// sleep waits for between half of a pause and all of it, and reports whether the context is still alive.
func sleep(ctx context.Context, pause time.Duration) bool {
	return chans.Sleep(ctx, pause/2+rand.N(pause/2+1)) == nil
}
