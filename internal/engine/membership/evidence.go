package membership

import (
	"errors"
	"io/fs"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
)

// claim is an Answer as the rules see it: the word of one peer, which may be Byzantine. Its content is immutable.
type claim struct {
	Answer

	// These summarize Answer.Changes, and remain in a claim withoutDocuments.
	count      int
	firstEpoch uint32            // the epoch that the first change begins
	digest     [32]byte          // of the first change; a digest does not cover signatures
	digests    map[[32]byte]bool // of all changes; only for AskChain to an authenticated peer

	// cache makes each expensive check run at most once. Only this file uses it. The results belong to the claim, not
	// to the change, because peers can show the same change with different signatures.
	cache struct {
		chain   lazy[*verifiedChain]
		rosters lazy[*verifiedRosters]
		skip    lazy[*succession.Skip]
		signers lazy[string]
	}
}

func newClaim(q Question, a Answer) *claim {
	c := &claim{Answer: a, count: len(a.Changes)}
	if c.count > 0 {
		c.firstEpoch, c.digest = a.Changes[0].Change.Epoch, a.Changes[0].Digest()
	}
	if q.Topic != AskChain || q.To.Key == "" {
		return c
	}
	// An authenticated peer is asked only to confirm another peer's chain, for which the digests suffice.
	c.digests = make(map[[32]byte]bool, c.count)
	for _, d := range a.Changes {
		c.digests[d.Digest()] = true
	}
	return c.withoutDocuments()
}

// withoutDocuments returns a copy of the claim that has only the summary of its changes, which may be large.
func (c *claim) withoutDocuments() *claim {
	summary := *c
	summary.Changes = nil
	return &summary
}

// first returns the claim's first change if that begins the given epoch, and otherwise nil. c may be nil.
func (c *claim) first(epoch uint32) *reconfig.Document {
	if c == nil || len(c.Changes) == 0 || c.firstEpoch != epoch {
		return nil
	}
	return c.Changes[0]
}

// signerSet returns the SignerSet of the first change.
func (c *claim) signerSet() string { return c.cache.signers.get(c.Changes[0].SignerSet) }

// verifiedChain is one or more changes that validly follow the replica's epoch: each has the signatures that its
// predecessor requires. That does not prove that any of them took effect; see observer.established.
type verifiedChain struct {
	changes []*reconfig.Document
	target  *config.Cluster // the configuration after the last change

	// The remaining fields collect confirmations across steps.

	witnesses lazy[*succession.Witnesses] // of the last change
	proof     *claim                      // the signed rosters that the witnesses were last given
	lineage   lazy[*lineageMatch]         // of the earlier changes
	digests   []lazy[[32]byte]            // by change
}

func (v *verifiedChain) last() *reconfig.Document { return v.changes[len(v.changes)-1] }

func (v *verifiedChain) digestOf(i int) [32]byte { return v.digests[i].get(v.changes[i].Digest) }

// verifyChain returns the changes of a claim if they validly follow the replica's epoch, and otherwise nil. A replica
// that cannot read its operators' keys can verify only changes that need no operator.
func (o *observer) verifyChain(c *claim) *verifiedChain {
	if len(c.Changes) == 0 {
		return nil
	}
	return c.cache.chain.get(func() *verifiedChain {
		operators, err := o.cfg.Operators()
		var target config.Cluster
		if err != nil {
			target, err = reconfig.FollowUnsigned(o.cfg.Cluster, c.Changes)
		} else {
			target, _, err = reconfig.Follow(o.cfg.Cluster, operators, c.Changes)
		}
		if err != nil {
			return nil
		}
		return &verifiedChain{changes: c.Changes, target: &target, digests: make([]lazy[[32]byte], c.count)}
	})
}

// verifiedRosters shows that validly signed rosters lead from the replica's epoch to last. That does not prove that
// the cluster is there; see epochTracker.peersEntered.
type verifiedRosters struct {
	last succession.Roster
}

// verifyRosters checks the signatures of a claim's rosters, and returns nil if they are invalid.
func (o *observer) verifyRosters(c *claim) *verifiedRosters {
	return c.cache.rosters.get(func() *verifiedRosters {
		last, err := succession.MembersOf(&o.cfg.Cluster).Follow(c.Rosters)
		if err != nil {
			return nil
		}
		return &verifiedRosters{last}
	})
}

// verifySkip returns a skip if a claim's rosters validly lead to the epoch that d begins, and the replica is a member
// of that epoch; otherwise nil. d is nil while it is awaited. Only the first d is checked for each claim.
func (o *observer) verifySkip(c *claim, d *reconfig.Document) *succession.Skip {
	if d == nil {
		return c.cache.skip.value
	}
	return c.cache.skip.get(func() *succession.Skip {
		operators, err := o.cfg.Operators()
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if !slices.ContainsFunc(d.Change.Next.Replicas, o.isSelf) {
			return nil
		}
		return succession.SkipTo(&o.cfg.Cluster, operators, c.Rosters, d)
	})
}

// lazy is a value that is computed on first use.
type lazy[T any] struct {
	value    T
	computed bool
}

func (l *lazy[T]) get(compute func() T) T {
	if !l.computed {
		l.value, l.computed = compute(), true
	}
	return l.value
}
