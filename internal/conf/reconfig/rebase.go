package reconfig

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/feature"
)

// A series is an epoch together with the epochs that key rotations begin after it. A change that names a series can end
// any later epoch of it: Rebase gives the change that epoch's number and keys, and the operators' signatures of the
// original stay valid. Every change by operators starts a new series, so at most one change of a series takes effect,
// and only once (docs/spec/reconfiguration.md).

// SeriesOf returns the digest of the first configuration in the series of c. It is zero before rules 8.
func SeriesOf(c *config.Cluster) [32]byte {
	if !feature.RebasedChanges.In(c.Rules) {
		return [32]byte{}
	}
	if c.RotatedFrom != [32]byte{} {
		return c.RotatedFrom
	}
	return c.Digest()
}

// AllowRebase makes an ordinary change of the running configuration survive key rotations, if the rules permit it. It
// does nothing if the change sets other keys for a remaining replica, because Rebase would undo that.
func (c *Change) AllowRebase(running *config.Cluster) {
	if slices.EqualFunc(withKeysOf(c.Next.Replicas, running), c.Next.Replicas, sameKeys) {
		c.Series = SeriesOf(running)
	}
}

// withKeysOf returns a copy of replicas, in which the members of c have their keys in c. Replicas are matched by
// Permanent, which no rotation changes: a move of the identity key only sets DeviceKey.
func withKeysOf(replicas []config.Replica, c *config.Cluster) []config.Replica {
	replicas = slices.Clone(replicas)
	for i := range replicas {
		for _, now := range c.Replicas {
			if r := &replicas[i]; bytes.Equal(r.Permanent(), now.Permanent()) {
				r.PublicKey, r.Identity, r.DeviceKey = now.PublicKey, now.Identity, now.DeviceKey
			}
		}
	}
	return replicas
}

// sameKeys compares the fields themselves, so that a change has only one rebased form in each epoch.
func sameKeys(a, b config.Replica) bool {
	return a.PublicKey.Equal(b.PublicKey) && bytes.Equal(a.Identity, b.Identity) && bytes.Equal(a.DeviceKey, b.DeviceKey)
}

// EqualExceptRotations reports whether two configurations differ only in values that key rotations change. That does
// not prove that only rotations lie between them, because one change can undo another.
func EqualExceptRotations(a, b config.Cluster) bool {
	return bytes.Equal(RotatedLike(a, &b).Encode(), b.Encode())
}

// RotatedLike returns a with those values of b that key rotations change.
func RotatedLike(a config.Cluster, b *config.Cluster) config.Cluster {
	a.Epoch, a.BegunBy, a.RotatedFrom, a.Survivors = b.Epoch, b.BegunBy, b.RotatedFrom, b.Survivors
	a.FormerF, a.RulesSince, a.Replicas = b.FormerF, b.RulesSince, withKeysOf(a.Replicas, b)
	return a
}

// signed returns the document whose statement the operators sign: the original of a rebased one, and otherwise d.
func (d *Document) signed() *Document {
	if d.original != nil {
		return d.original
	}
	return d
}

// Original returns the document that d was rebased from, with the signatures of d. That is d if it is not rebased.
func (d *Document) Original() *Document {
	if d.original == nil {
		return d
	}
	original := *d.original
	original.signatures = slices.Clone(d.signatures)
	return &original
}

// InSeries reports whether the change names the series of running, or none.
func (d *Document) InSeries(running *config.Cluster) bool {
	return d.Change.Series == [32]byte{} || d.Change.Series == SeriesOf(running)
}

// CanRebase reports whether the change names a series, and running is a later epoch of it than the change's base.
func (d *Document) CanRebase(running *config.Cluster) bool {
	c := &d.signed().Change
	return c.Series != [32]byte{} && c.Series == running.RotatedFrom && c.Epoch <= running.Epoch
}

// Rebase returns the same change for the running epoch. Check accepts the result only if CanRebase is true.
func (d *Document) Rebase(running *config.Cluster) (*Document, error) {
	rebased := d.signed().rebased(running.Epoch+1, running.Digest(), running)
	rebased.signatures = d.signatures
	return ParseDocument(rebased.Encode())
}

// NextAfter returns the next configuration that a change would have had in another epoch of its series.
func NextAfter(c Change, base *config.Cluster) config.Cluster {
	return (&Document{Change: c}).rebased(base.Epoch+1, base.Digest(), base).Change.Next
}

// rebased derives a document from the original d.
func (d *Document) rebased(epoch uint32, before [32]byte, keys *config.Cluster) *Document {
	c := d.Change
	if c.Next.RulesSince == c.Epoch { // the change raises the rules
		c.Next.RulesSince = epoch
	}
	c.Epoch, c.Before = epoch, before
	c.Next.Epoch, c.Next.Replicas = epoch, withKeysOf(c.Next.Replicas, keys)
	c.Next.BegunBy = BegunBy(c)
	return &Document{Change: c, next: string(c.Next.EncodeSigned()), original: d}
}

// checkRebased verifies the values of a rebased document that no operator has signed. Check has compared the epoch
// and Before, and checkOriginal everything that does not depend on the running configuration.
func (d *Document) checkRebased(running *config.Cluster) error {
	switch {
	case !d.InSeries(running):
		return fault("series", "create the change again from the running "+config.ClusterFile,
			"more than key rotations has changed since the operators signed it")
	case d.Change.Series == [32]byte{}:
	case d.original != nil && d.original.Change.Epoch >= d.Change.Epoch:
		return fault("original.epoch", useOriginal, "a change can be rebased only to a later epoch")
	case !slices.EqualFunc(withKeysOf(d.signed().Change.Next.Replicas, running), d.Change.Next.Replicas, sameKeys):
		return fault("next.replica", useOriginal, "the replicas' keys are neither the running ones nor the signed ones")
	}
	return nil
}

const useOriginal = "submit the file that the operators signed"

// originalText has the values in which the original of a rebased document differs from it.
type originalText struct {
	Epoch  uint32 `json:"epoch"`
	Before string `json:"before"`
	Next   string `json:"next"`
}

func (d *Document) originalText() *originalText {
	if o := d.original; o != nil {
		return &originalText{o.Change.Epoch, hex.EncodeToString(o.Change.Before[:]), o.next}
	}
	return nil
}

// maxGrowth is how many bytes the keys of all replicas can add to the configuration in an original.
const maxGrowth = 64 << 10

// parseOriginal reads the original without its next configuration. t may be nil.
func (d *Document) parseOriginal(t *originalText) error {
	switch {
	case t == nil:
		return nil
	case d.Change.Series == [32]byte{}:
		return fault("original", useOriginal, "a change without a series cannot be rebased")
	case len(d.next) > len(t.Next)+maxGrowth: // no signature covers it, and it is expensive to parse
		return fault("next", useOriginal, "it is much longer than the signed configuration")
	}
	before, err := unhex("original.before", t.Before, 32)
	if err != nil {
		return err
	}
	d.original = &Document{Change: d.Change, next: t.Next}
	d.original.Change.Epoch, d.original.Change.Before = t.Epoch, [32]byte(before)
	return nil
}

// checkOriginal checks the parts of a parsed document that concern its series. A rebased one may differ from its
// original only in the epoch, Before and the replicas' keys.
func (d *Document) checkOriginal() error {
	switch c := &d.Change; {
	case d.ByOperators() && c.Next.RotatedFrom != [32]byte{}:
		return fault("next.rotated_from", "remove it", "only a key rotation sets it")
	case c.Series != [32]byte{} && !feature.RebasedChanges.In(c.Next.Rules):
		return fault("series", "remove it", "it needs rules 8 or later")
	case d.original != nil:
		if err := d.original.parseNext(); err != nil {
			return within("original", err)
		}
		if d.original.rebased(c.Epoch, c.Before, &c.Next).next != d.next {
			return fault("next", useOriginal, "it differs from the signed configuration in more than rotated keys")
		}
	}
	return nil
}

func (c *Change) seriesText() string {
	if c.Series == [32]byte{} {
		return ""
	}
	return hex.EncodeToString(c.Series[:])
}

func (c *Change) parseSeries(text string) error {
	if text == "" {
		return nil
	}
	if c.Renewal != nil || c.Reset != nil || c.Survivors != nil {
		return fault("series", "remove it", "only an ordinary reconfiguration can be rebased")
	}
	series, err := unhex("series", text, 32)
	copy(c.Series[:], series)
	return err
}

// seriesStatement appends the series and the original's digest to a statement.
func (d *Document) seriesStatement(b []byte) []byte {
	if d.Change.Series != [32]byte{} {
		b = fmt.Appendf(b, "series\x00%s", d.Change.Series)
	}
	if d.original != nil {
		b = fmt.Appendf(b, "original\x00%s", d.original.Digest())
	}
	return b
}

// RotatedKeys returns r with its new keys if d is a rotation that the identity key of r has certified, and otherwise r
// unchanged. It needs no other configuration, and does not prove that the rotation took effect.
func (d *Document) RotatedKeys(r config.Replica) config.Replica {
	c := &d.Change
	if c.Renewal == nil {
		return r
	}
	now, _ := c.Next.Replica(c.Renewal.Replica)
	statement, _ := withMove(sessionStatement(c.Cluster, c.Epoch, c.Before, now.ID, now.PublicKey), r, now)
	if bytes.Equal(r.Permanent(), now.Permanent()) && r.Certifies(statement, c.Renewal.Certificate) {
		r.PublicKey, r.Identity, r.DeviceKey = now.PublicKey, now.Identity, now.DeviceKey
	}
	return r
}
