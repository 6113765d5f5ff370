package survey

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/sys/errkind"
)

// ErrUnproven is the kind of error for operators that only the replicas attest to.
var ErrUnproven = errors.New("cannot verify the operators that the replicas report")

// ProveOperators returns nil if c.Operators may be signed or saved: they are nil, or the trusted ones, or changes that
// the trusted ones signed lead to them. Agreement among replicas is no proof, because retired session keys can forge it.
// known and trusted are the caller's own files; trusted is nil if it has no operators.toml.
//
// Unless the context has ended, the error matches ErrUnproven, and either errkind.ErrInvalid or ErrUnavailable.
func (c *Running) ProveOperators(ctx context.Context, known config.Cluster, trusted *reconfig.Operators) error {
	return c.ProveOperatorsAfter(ctx, known, trusted, func() uint32 { return 0 })
}

// ProveOperatorsAfter is ProveOperators without the changes that were signed for an epoch up to past(), which it calls
// only if the operators differ.
func (c *Running) ProveOperatorsAfter(ctx context.Context, known config.Cluster, trusted *reconfig.Operators,
	past func() uint32) error {
	switch {
	case c.Operators == nil || equivalent(trusted, c.Operators):
		return nil
	case trusted == nil:
		return errkind.Invalid(fmt.Errorf("%w: there is no %s beside %s; %s", ErrUnproven, reconfig.OperatorsFile,
			config.ClusterFile, reconfig.TrustedFilesRemedy))
	}
	last := past()
	found, answers := c.anyHistory(ctx, known.Epoch-1, func(chain []*reconfig.Document) bool {
		if c.NamesOperators() && !equivalent(namedOperators(c.Digest(), chain), c.Operators) {
			return false // the chain may end before the change that removed an operator again
		}
		chain = slices.DeleteFunc(chain, func(d *reconfig.Document) bool { return d.Original().Change.Epoch <= last })
		return equivalent(operatorsAfter(&known, trusted, chain), c.Operators)
	})
	switch {
	case found:
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	case answers <= c.F:
		return errkind.Mark(fmt.Errorf("%w: they differ from %s, and too few replicas sent their history; repeat the "+
			"command, or %s", ErrUnproven, reconfig.OperatorsFile, reconfig.TrustedFilesRemedy), ErrUnavailable)
	}
	return errkind.Invalid(fmt.Errorf("%w: they differ from %s, and no replica shows a signed change that leads to "+
		"them; %s", ErrUnproven, reconfig.OperatorsFile, reconfig.TrustedFilesRemedy))
}

// ErrUnsigned is the kind of error for a configuration that only the replicas attest to.
var ErrUnsigned = errors.New("cannot verify the configuration that the replicas report")

// ProveConfiguration returns nil if changes that the trusted operators or their successors have signed lead from known
// to the running configuration. It ignores changes that were signed for an epoch up to past. trusted may be nil.
//
// Unless the context has ended, the error matches ErrUnsigned, and either errkind.ErrInvalid or ErrUnavailable.
func (c *Running) ProveConfiguration(ctx context.Context, known config.Cluster, trusted *reconfig.Operators,
	past uint32) error {
	found, answers := c.anyHistory(ctx, known.Epoch-1, func(chain []*reconfig.Document) bool {
		chain = slices.DeleteFunc(chain, func(d *reconfig.Document) bool { return d.Original().Change.Epoch <= past })
		signed, series := known, reconfig.SeriesOf(&known)
		if d := lastSigned(&known, trusted, chain); d != nil {
			signed, series = d.Original().Change.Next, reconfig.SeriesOf(&d.Change.Next)
		}
		signed.Replicas = slices.Clone(signed.Replicas)
		for _, d := range chain { // an identity key certifies its own move to a device
			for i, r := range signed.Replicas {
				signed.Replicas[i] = d.RotatedKeys(r)
			}
		}
		return c.matches(signed, series)
	})
	const remedy = "review the differences and confirm them without --yes, or "
	switch {
	case found:
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	case answers <= c.F:
		return errkind.Mark(fmt.Errorf("%w: it differs from your files, and too few replicas sent their history; repeat "+
			"the command, or %s", ErrUnsigned, reconfig.TrustedFilesRemedy), ErrUnavailable)
	}
	return errkind.Invalid(fmt.Errorf("%w: it differs from your files, and no replica shows a change by known operators "+
		"that leads to it; %s", ErrUnsigned, remedy+reconfig.TrustedFilesRemedy))
}

// Matches reports whether the running configuration needs no proof for a caller that trusts known: it differs only in
// session keys. In the epoch of known, the caller may also have forwarded ports in place of the client addresses. In a
// later epoch, retired keys could have reported those.
func (c *Running) Matches(known config.Cluster) bool {
	if known.Digest() == c.Digest() {
		known.Replicas = slices.Clone(known.Replicas)
		for i, r := range c.Replicas {
			known.Replicas[i].ClientAddress = r.ClientAddress
		}
	}
	return c.matches(known, reconfig.SeriesOf(&known))
}

func (c *Running) matches(trusted config.Cluster, series [32]byte) bool {
	if trusted.Reset == config.ResetForbidden && series != reconfig.SeriesOf(&c.Cluster) {
		return false
	}
	return len(clusterdir.Differences(trusted, c.Cluster)) == 0
}

// NamesOperators reports whether the digest of the running configuration covers its operators, through BegunBy.
func (c *Running) NamesOperators() bool {
	return c.BegunBy != [32]byte{} && c.Reset == config.ResetForbidden
}

// OperatorsOf returns the operators that the digest of a configuration covers, or nil if no replica shows them.
func (c *Running) OperatorsOf(ctx context.Context, known config.Cluster) *reconfig.Operators {
	if known.BegunBy == [32]byte{} {
		return nil
	}
	var found atomic.Pointer[reconfig.Operators]
	c.anyHistory(ctx, known.Epoch-1, func(chain []*reconfig.Document) bool {
		found.CompareAndSwap(nil, namedOperators(known.Digest(), chain))
		return found.Load() != nil
	})
	return found.Load()
}

// BeganWithOperators reports whether the running epoch began with the reported operators. Retired keys cannot forge
// that for an epoch of the real cluster. The digest does not cover a forced reconfiguration, which therefore counts
// only if one of the caller's own keys has signed it.
func (c *Running) BeganWithOperators(ctx context.Context, own []ed25519.PublicKey) bool {
	if c.NamesOperators() {
		return equivalent(c.OperatorsOf(ctx, c.Cluster), c.Operators)
	}
	isOwn := func(signer ed25519.PublicKey) bool {
		return slices.ContainsFunc(own, func(key ed25519.PublicKey) bool { return key.Equal(signer) })
	}
	found, _ := c.anyHistory(ctx, c.Epoch-1, func(chain []*reconfig.Document) bool {
		return slices.ContainsFunc(chain, func(d *reconfig.Document) bool {
			return began(d, &c.Cluster) && equivalent(&d.Change.Operators, c.Operators) &&
				signedBy(d, c.ID, c.Operators) && slices.ContainsFunc(d.Signers(), isOwn)
		})
	})
	return found
}

// namedOperators returns the operators of the change that the configuration with a digest names, or nil.
func namedOperators(digest [32]byte, chain []*reconfig.Document) *reconfig.Operators {
	for _, d := range chain {
		if c := &d.Change; c.NamedByNext() && len(c.Operators.Keys) > 0 && c.Next.Digest() == digest {
			return &c.Operators
		}
	}
	return nil
}

// SignedSince reports whether the operators of an earlier epoch have since signed the running configuration and
// operators, apart from session keys.
func (c *Running) SignedSince(ctx context.Context, earlier *Running) bool {
	found, _ := c.anyHistory(ctx, earlier.Epoch, func(chain []*reconfig.Document) bool {
		return slices.ContainsFunc(chain, func(d *reconfig.Document) bool {
			signed := &d.Original().Change
			return signedBy(d, c.ID, earlier.Operators) && follows(d, &earlier.Cluster) &&
				equivalent(&signed.Operators, c.Operators) && len(clusterdir.Differences(signed.Next, c.Cluster)) == 0
		})
	})
	return found
}

// anyHistory reports whether the changes that some replica has, from after an epoch up to the running one, satisfy a
// condition. It also returns how many replicas sent theirs.
func (c *Running) anyHistory(ctx context.Context, after uint32, proves func([]*reconfig.Document) bool) (bool, int) {
	var answers atomic.Int32
	found, _ := First(ctx, c.with(c.Digest()), func(ctx context.Context, m Member) (bool, error) {
		chain, err := changes(ctx, m, after)
		if closedByPeer(err) { // see states
			chain, err = changes(ctx, m, after)
		}
		if err != nil {
			return false, err
		}
		answers.Add(1)
		if !proves(slices.DeleteFunc(chain, func(d *reconfig.Document) bool { return d.Change.Epoch > c.Epoch })) {
			return false, ErrUnproven
		}
		return true, nil
	})
	return found, int(answers.Load())
}

// operatorsAfter returns the operators to which an untrusted list of changes leads from the trusted ones.
func operatorsAfter(known *config.Cluster, trusted *reconfig.Operators,
	chain []*reconfig.Document) *reconfig.Operators {
	if d := lastSigned(known, trusted, chain); d != nil {
		return &d.Change.Operators
	}
	return trusted
}

// lastSigned returns the last change of an untrusted list that the trusted operators or their successors have signed,
// or nil. The list may have gaps, because a rebuilt replica has no earlier changes.
func lastSigned(known *config.Cluster, trusted *reconfig.Operators,
	chain []*reconfig.Document) (last *reconfig.Document) {
	for _, d := range chain {
		if (began(d, known) || follows(d, known)) && signedBy(d, known.ID, trusted) {
			known, trusted, last = &d.Change.Next, &d.Change.Operators, d
		}
	}
	return last
}

// began reports whether a change was signed with exactly this result. It proves the operators for a cluster.toml that
// is newer than operators.toml. No earlier change counts, because a replay could reinstate a removed operator.
func began(d *reconfig.Document, c *config.Cluster) bool {
	return d.Original() == d && d.Change.Epoch == c.Epoch && d.Change.Next.Digest() == c.Digest()
}

// follows reports whether a change can take effect after a configuration. The epoch of a rebased one is not signed.
func follows(d *reconfig.Document, c *config.Cluster) bool {
	signed := d.Original().Change.Epoch
	return signed <= d.Change.Epoch && (signed > c.Epoch || d.CanRebase(c))
}

func signedBy(d *reconfig.Document, cluster [32]byte, operators *reconfig.Operators) bool {
	return operators != nil && d.Change.Cluster == cluster && d.ByOperators() && d.CheckSigned(*operators) == nil
}

// equivalent reports whether both have the same quorum and keys, in any order.
func equivalent(a, b *reconfig.Operators) bool {
	return a != nil && b != nil && len(a.Keys) == len(b.Keys) && len(clusterdir.OperatorDifferences(a, b)) == 0
}
