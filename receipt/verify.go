package receipt

import (
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sys/errkind"
)

// Errors of Verify. Test for them with errors.Is.
var (
	// ErrCluster means that the receipt is from a cluster other than the trusted one.
	ErrCluster = errors.New("it belongs to another cluster")
	// ErrSignatures means that fewer than f+1 replicas have signed the receipt's content.
	ErrSignatures = errors.New("its signatures do not prove it")
	// ErrChain means that no chain of reconfigurations links the Trust to the signing keys. The receipt may be forged,
	// or may verify with more changes or another Trust. It is also the error if the changes show a rollback of the
	// update, but do not prove it.
	ErrChain = errors.New("its signing keys cannot be traced to the trusted configuration")
	// ErrUndone means that the update was executed, but a reset or a forced reconfiguration has since rolled it back.
	ErrUndone = errors.New("the update was executed, but the cluster has since rolled it back")
	// ErrRetired means that the receipt is valid in all other respects, but fewer than f+1 of its signing keys are in
	// the newest trusted configuration. See Trust.AcceptRetiredKeys.
	ErrRetired = errors.New("its signing keys are retired")
)

// ErrPayload is the error of [Receipt.CheckPayload].
var ErrPayload = errors.New("its signatures do not cover this payload")

// Verdict states the assumptions of a verified receipt. The receipt is authentic unless more than F replica keys of
// Epoch have ever been compromised. If Basis is not Trusted, it also depends on the keys that signed the changes.
type Verdict struct {
	Signers []int  // more than F replica IDs in Epoch, ascending
	Epoch   uint32 // epoch of the signing keys: the receipt's or a later one
	F       int    // f in that epoch
	Basis   Basis  // how the signing keys were derived from the Trust
	Undone  uint32 // epoch in which the update was rolled back; 0 if no change is proven to have done so

	// Current of the signing keys are in CurrentEpoch, which requires Required. When key rotations and replacements
	// leave fewer, the receipt is retired. CurrentEpoch is the newest trusted epoch, or Epoch if that is derived from it.
	Current, Required int
	CurrentEpoch      uint32
}

// Verify checks a receipt offline. It succeeds if f+1 replicas of one configuration have signed the receipt, and that
// configuration can be derived from t. The configuration may be from the receipt's epoch or a later one, because
// replicas keep results across epochs and sign with their current keys. Unless t accepts retired keys, f+1 of the
// signing keys must be in the newest configuration of t, or be from a later one.
//
// The error is [ErrCluster], [ErrSignatures], [ErrChain], [ErrUndone], [ErrRetired], or reports an invalid Trust. Among
// these, only ErrUndone comes with a Verdict.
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
	v, retired := s.verdict(l, t.AcceptRetiredKeys)
	if v.Signers == nil {
		return Verdict{}, s.explain(l)
	}
	switch c := firstUndoing(l.begun, r); {
	case c == nil:
		if doubt := l.unprovenRollback(&t, r); doubt != nil {
			return Verdict{}, errUnproven(doubt)
		}
		if retired != nil {
			return Verdict{}, retired
		}
		return v, nil
	case c.Kind == succession.Reset:
		v.Undone, err = c.Epoch, fmt.Errorf("%w: the cluster was reset to an empty state in epoch %d", ErrUndone, c.Epoch)
	default:
		v.Undone, err = c.Epoch, fmt.Errorf("%w: a forced reconfiguration began epoch %d after ordinal %d",
			ErrUndone, c.Epoch, c.Rollback)
	}
	return v, err
}

// verdict returns the best epoch whose members have signed the receipt, if there is one. retired is not nil if that
// epoch's keys are refused.
func (s *signed) verdict(l *lineage, acceptRetired bool) (v Verdict, retired error) {
	for _, c := range l.epochs {
		if c.Epoch < s.r.Epoch || v.Signers != nil && retired == nil && (v.Basis == Trusted || c.basis != Trusted) {
			continue
		}
		signers, enough := s.by(&c.Candidate)
		if !enough {
			continue
		}
		found := Verdict{Signers: signers, Epoch: c.Epoch, F: c.F, Basis: c.basis}
		count, in := l.current(&c, signers)
		found.Current, found.Required, found.CurrentEpoch = count, in.F+1, in.Epoch
		if count > in.F || acceptRetired {
			v, retired = found, nil
		} else if v.Signers == nil {
			v, retired = found, fmt.Errorf("%w: the trusted epoch %d has %d of them, %d required; get a new receipt with "+
				"prime query --receipt; if this one is from before the keys could have been stolen, pass "+
				"--accept-retired-keys (in Go, Trust.AcceptRetiredKeys)", ErrRetired, in.Epoch, count, in.F+1)
		}
	}
	return v, retired
}

func errUnproven(rollback *succession.Roster) error {
	kind := "forced reconfiguration"
	if rollback.Kind == succession.Reset {
		kind = "reset"
	}
	return errkind.Mark(fmt.Errorf("a %s to epoch %d would have rolled the update back, but is %w; trust the data "+
		"directory of a running replica, and add no other changes", kind, rollback.Epoch, succession.ErrUnproven),
		ErrChain)
}

// CheckPayload returns nil if the receipt answers an update with this payload, and otherwise [ErrPayload]. That proves
// nothing unless Verify succeeds too. The receipt need not be compact, but its signers must run release 1.6.0 or later.
func (r *Receipt) CheckPayload(payload []byte) error {
	switch digest := sha256.Sum256(payload); {
	case r.names(digest):
		return nil
	case r.Update != [32]byte{}:
		return fmt.Errorf("%w: the receipt names the SHA-256 %x, and the payload has %x", ErrPayload, r.Update, digest)
	}
	return fmt.Errorf("%w: it answers another update, or a signer's release is older than 1.6.0", ErrPayload)
}

// names reports whether all signatures cover the digest of a payload. Any one of them may be the only correct one.
func (r *Receipt) names(update [32]byte) bool {
	for _, s := range r.Signatures {
		if !proofOf(s).Names(update) {
			return false
		}
	}
	return len(r.Signatures) > 0
}

func proofOf(s client.Signature) *clientwire.Proof {
	proof := &clientwire.Proof{Count: s.Count, Index: s.Index, Sig: s.Signature}
	for _, sibling := range s.Path {
		proof.Path = append(proof.Path, sibling)
	}
	return proof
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
	if r.Payload != nil && !r.names(sha256.Sum256(r.Payload)) {
		return nil, fmt.Errorf("%w: they do not cover the payload that it carries: the receipt was modified", ErrSignatures)
	}
	if r.Update != [32]byte{} && !r.names(r.Update) {
		return nil, fmt.Errorf("%w: they do not cover the update that it names: the receipt was modified", ErrSignatures)
	}
	content := clientwire.AppendContent(nil, &clientwire.Reply{Epoch: r.Epoch, Ordinal: r.Ordinal, Index: r.Index,
		Client: r.Client, Seq: r.Seq, Result: r.Result})
	return &signed{r, content, map[signer]bool{}}, nil
}

// by returns the members of an epoch that have signed, ascending, and whether one of them is correct.
func (s *signed) by(c *succession.Candidate) (signers []int, enough bool) {
	enough = c.Accepts(func(id int, key ed25519.PublicKey) bool {
		i := slices.IndexFunc(s.r.Signatures, func(one client.Signature) bool { return one.Replica == id })
		who := signer{id, string(key)}
		if _, known := s.valid[who]; !known && i >= 0 {
			v := clientwire.Verifier{Cluster: s.r.Cluster, Replica: group.ID(id), Key: key}
			s.valid[who] = v.Verify(s.content, proofOf(s.r.Signatures[i]))
		}
		if s.valid[who] {
			signers = append(signers, id)
		}
		return s.valid[who]
	})
	return signers, enough
}

// claimed returns the epoch whose keys the receipt appears to be signed with. It serves only to choose an error.
func (s *signed) claimed(l *lineage) (claimed succession.Roster, ok bool) {
	if c := s.r.Configuration; c != nil {
		return succession.RosterOf(c), true
	}
	for _, shown := range evidenceOf(s.r.Changes, false).Rosters {
		if shown.Epoch >= s.r.Epoch && (!ok || shown.Epoch < claimed.Epoch) {
			claimed, ok = shown.Roster, true
		}
	}
	if ok && s.r.Epoch > 1 { // the first epoch has no signed roster
		return claimed, true
	}
	if i := slices.IndexFunc(l.epochs, func(c derived) bool { return c.Epoch == s.r.Epoch }); i >= 0 {
		return l.epochs[i].Roster, true
	}
	return claimed, false
}

// explain says why no derived epoch has enough signers.
func (s *signed) explain(l *lineage) error {
	r := s.r
	for _, c := range l.epochs {
		if c.Epoch < r.Epoch {
			continue
		}
		if signers, _ := s.by(&c.Candidate); len(signers) > c.F {
			return fmt.Errorf("%w: nothing proves that epoch %d began, and its signers would not suffice in the epochs "+
				"before it; trust a newer %s", ErrChain, c.Epoch, config.ClusterFile)
		}
	}
	roster, ok := s.claimed(l)
	if !ok {
		return fmt.Errorf("%w: %w", ErrChain, l.lacks(r.Epoch))
	}
	c := succession.Trusted(roster)
	signers, enough := s.by(&c)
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
