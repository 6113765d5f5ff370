package receipt

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// Why a receipt does not hold. Compare with errors.Is.
var (
	// ErrCluster means that the receipt is of another cluster than the trusted one.
	ErrCluster = errors.New("it belongs to another cluster")
	// ErrSignatures means that f+1 replicas have not signed what the receipt says.
	ErrSignatures = errors.New("its signatures do not prove it")
	// ErrChain means that no changes lead from what is trusted to the keys that signed. The receipt may be forged, or
	// hold with more changes or another Trust.
	ErrChain = errors.New("its signing keys cannot be traced to the trusted configuration")
	// ErrUndone means that the update was executed as the receipt says, but that the cluster has given it up since: it
	// was reset, or survivors went on from an earlier ordinal.
	ErrUndone = errors.New("the update was executed, but the cluster has since rolled it back")
)

// Verdict is on what a receipt rests. What it says is true unless more than F of the replicas' keys of Epoch have been
// in wrong hands, at any time until now. Where Basis is not Trusted, the keys that signed the changes count, too.
type Verdict struct {
	Signers []int  // more than F replicas, ascending, by their numbers in Epoch
	Epoch   uint32 // whose keys they have: that of the receipt, or a later one
	F       int    // of that epoch
	Basis   Basis  // why the keys are believed to be those of that epoch
	Undone  uint32 // the epoch from which on the update has no effect; 0 if no change at hand says that
}

// Verify checks a receipt, without the network. It holds if f+1 replicas of one configuration have signed it, which
// follows from what is trusted, and is of the receipt's epoch or a later one: replicas keep results from one epoch to
// the next, and sign with the keys that they have when they are asked.
//
// Errors are ErrCluster, ErrSignatures, ErrChain and ErrUndone, and those of a Trust that is not valid. Only ErrUndone
// comes with a Verdict.
func (r *Receipt) Verify(t Trust) (Verdict, error) {
	if err := t.Cluster.Validate(); err != nil {
		return Verdict{}, fmt.Errorf("the trusted configuration: %w", err)
	}
	if r.Cluster != t.Cluster.ID {
		return Verdict{}, fmt.Errorf("%w: %x, and the trusted one, %s, is %x", ErrCluster, r.Cluster[:8], t.Cluster.Name,
			t.Cluster.ID[:8])
	}
	s, err := newSigned(r)
	if err != nil {
		return Verdict{}, err
	}
	l, err := newLineage(&t, r)
	if err != nil {
		return Verdict{}, err
	}
	var v Verdict
	for _, c := range l.epochs {
		if c.Epoch < r.Epoch || v.Signers != nil && c.basis != Trusted {
			continue
		}
		if signers, enough := s.by(c.Cluster); enough {
			if v = (Verdict{Signers: signers, Epoch: c.Epoch, F: c.F, Basis: c.basis}); v.Basis == Trusted {
				break
			}
		}
	}
	if v.Signers == nil {
		return Verdict{}, s.explain(l)
	}
	switch c := l.undone(r); {
	case c == nil:
		return v, nil
	case c.Reset != nil:
		v.Undone, err = c.Epoch, fmt.Errorf("%w: the cluster was reset to an empty state in epoch %d", ErrUndone, c.Epoch)
	default:
		v.Undone, err = c.Epoch, fmt.Errorf("%w: a forced reconfiguration began epoch %d after ordinal %d",
			ErrUndone, c.Epoch, c.Survivors.Ordinal)
	}
	return v, err
}

// signed finds who has signed a receipt.
type signed struct {
	r       *Receipt
	content []byte
	valid   map[signer]bool // most epochs have most keys of the one before
}

type signer struct {
	replica int
	key     string
}

func newSigned(r *Receipt) (*signed, error) {
	var seen group.Set
	for _, s := range r.Signatures {
		if s.Replica < 1 || s.Replica > group.MaxReplicas {
			return nil, fmt.Errorf("%w: no cluster has a replica %d", ErrSignatures, s.Replica)
		}
		if seen.Has(group.ID(s.Replica)) {
			return nil, fmt.Errorf("%w: r%d appears twice", ErrSignatures, s.Replica)
		}
		seen = seen.With(group.ID(s.Replica))
	}
	content := clientwire.AppendContent(nil, &clientwire.Reply{Epoch: r.Epoch, Ordinal: r.Ordinal, Index: r.Index,
		Client: r.Client, Seq: r.Seq, Result: r.Result})
	return &signed{r, content, map[signer]bool{}}, nil
}

// by is the replicas of a configuration that have signed, and whether one of them is correct.
func (s *signed) by(c *config.Cluster) (signers []int, enough bool) {
	for _, one := range s.r.Signatures {
		member, ok := c.Replica(one.Replica)
		if !ok {
			continue
		}
		who := signer{one.Replica, string(member.PublicKey)}
		if _, known := s.valid[who]; !known {
			proof := clientwire.Proof{Count: one.Count, Index: one.Index, Sig: one.Signature}
			for _, sibling := range one.Path {
				proof.Path = append(proof.Path, sibling)
			}
			v := clientwire.Verifier{Cluster: s.r.Cluster, Replica: group.ID(one.Replica), Key: member.PublicKey}
			s.valid[who] = v.Verify(s.content, &proof)
		}
		if s.valid[who] {
			signers = append(signers, one.Replica)
		}
	}
	slices.Sort(signers)
	g, err := c.Group()
	return signers, err == nil && len(signers) >= g.OneCorrect()
}

// explain says why no configuration that is believed has enough signers.
func (s *signed) explain(l *lineage) error {
	r, c := s.r, s.r.Configuration
	if c == nil {
		i := slices.IndexFunc(l.epochs, func(c believed) bool { return c.Epoch == r.Epoch })
		if i < 0 {
			return fmt.Errorf("%w: %w", ErrChain, l.lacks(r.Epoch))
		}
		c = l.epochs[i].Cluster
	}
	signers, enough := s.by(c)
	switch {
	case !enough && len(signers) < len(r.Signatures):
		return fmt.Errorf("%w: only %d of %d signatures are valid, %d required: the receipt was modified", ErrSignatures,
			len(signers), len(r.Signatures), c.F+1)
	case !enough:
		return fmt.Errorf("%w: it has %d, and %d are required because %d replicas may be faulty",
			ErrSignatures, len(signers), c.F+1, c.F)
	case c.Epoch < r.Epoch:
		return fmt.Errorf("%w: they were made with keys of epoch %d, which are not valid for epoch %d",
			ErrSignatures, c.Epoch, r.Epoch)
	}
	return fmt.Errorf("%w: %w", ErrChain, l.lacks(c.Epoch))
}

// line is an error about what a stranger wrote, fit for a terminal. Of a config.Problem it is what is wrong: the remedy
// is for operators who make the file.
func line(err error) string {
	text := err.Error()
	if all := config.Problems(err); len(all) > 0 {
		p := *all[0]
		p.Remedy = ""
		text = p.Error()
	}
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, fmt.Sprintf("%.300s", text))
}
