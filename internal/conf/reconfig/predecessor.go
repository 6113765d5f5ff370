package reconfig

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/feature"
)

// From rules 7 on, a configuration contains a digest of the reconfiguration that produced it (begun_by). Change.Before
// covers that digest, so each reconfiguration names its predecessor (docs/spec/reconfiguration.md).

const domainBegunBy = "prime-begun-by-v1\x00"

// placeholder stands for the digest in the text that is hashed. It is not zero, because zero is not written.
var placeholder = [32]byte{31: 1}

// NamedByNext reports whether the next configuration contains the digest of this change. Resets and forced
// reconfigurations are exempt: replicas may enter one epoch by different documents of these kinds.
func (c *Change) NamedByNext() bool {
	return feature.PredecessorDigests.In(c.Next.Rules) && c.Reset == nil && c.Survivors == nil
}

// BegunBy returns the value that NewDocument gives to c.Next.BegunBy.
func BegunBy(c Change) [32]byte {
	switch {
	case c.Reset != nil:
		return c.Next.BegunBy
	case !c.NamedByNext():
		return [32]byte{}
	}
	c.Next.BegunBy = placeholder
	return hashChange(c, string(c.Next.EncodeSigned()))
}

// FormerF returns the value of next.FormerF in a change by operators. A replica that is set up from the change, even an
// established member, knows only the next configuration. If that has a lower f and is abandoned, the Byzantine members
// of the running epoch could otherwise mislead it.
func FormerF(running, next config.Cluster) int {
	if feature.ProvenMembers.In(next.Rules) && next.F < running.F {
		return running.F
	}
	return 0
}

// RulesSince returns the value of next.RulesSince in a change or a restore that follows running.
func RulesSince(running, next config.Cluster) uint32 {
	if feature.RaiseEpoch.In(next.Rules) && next.Rules > running.Rules {
		return next.Epoch
	}
	return running.RulesSince
}

// Timeline returns the protocol versions of a configuration's epoch and its predecessors.
func Timeline(c *config.Cluster) feature.Timeline {
	return feature.Timeline{Rules: c.Rules, Since: c.RulesSince}
}

// hashChange hashes a change, and the text of its next configuration with the placeholder.
func hashChange(c Change, next string) [32]byte {
	if c.Renewal == nil {
		// Operators may sign an expired change again, after a new replica has been set up from the first document.
		c.Until, c.Absent, c.Series = Forever, nil, [32]byte{}
	}
	d := Document{Change: c, next: next}
	return sha256.Sum256(append([]byte(domainBegunBy), d.statement()...))
}

// checkBegunBy checks that the next configuration names this document.
func (d *Document) checkBegunBy() error {
	c := &d.Change
	var want [32]byte
	switch {
	case c.Reset != nil:
		return nil // checkReset compares it with the running configuration
	case c.NamedByNext():
		written := hex.EncodeToString(c.Next.BegunBy[:])
		want = hashChange(*c, strings.Replace(d.next, written, hex.EncodeToString(placeholder[:]), 1))
	}
	if c.Next.BegunBy != want {
		return fault("next.begun_by", "create the change again with prime change",
			"it does not match the document, which was modified")
	}
	return nil
}

// Confirmed reports which documents of a valid chain are known to be the decided ones in full, given that the last one
// is. attested reports whether f+1 replicas show chain[i]. It is called only if the digests do not suffice.
func Confirmed(chain []*Document, attested func(i int) bool) []bool {
	confirmed := make([]bool, len(chain))
	decided := true // the digest of the configuration that chain[i] leads to is the decided one
	for i := len(chain) - 1; i >= 0; i-- {
		c := &chain[i].Change
		named := decided && c.NamedByNext()
		confirmed[i] = i == len(chain)-1 || named && c.Renewal != nil || attested(i)
		decided = named || confirmed[i]
	}
	return confirmed
}
