package reconfig

import (
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/feature"
)

// translatedName is the cluster's name in a translation. The mark must be a setting, because clients drop comments when
// they save a configuration. It is stored in their files, and must never change.
const translatedName = "translated-for-an-older-client"

// Translate returns a document that a client can parse if it supports the given protocol version, which is at least 2.
// That is d itself if d needs no later version. A translation lacks the operators' signatures and Before, so only
// clients accept it (docs/adr/0089-translations.md).
//
// A client needs equal translations from f+1 replicas, so the result for a released version must never change.
func (d *Document) Translate(rules int) *Document {
	if d.Change.Next.Rules <= rules {
		return d
	}
	c := d.Change
	next, limits := &c.Next, &c.Next.Limits
	c.Before = [32]byte{}
	next.Name, next.Rules = translatedName, rules
	if !feature.PredecessorDigests.In(rules) {
		next.BegunBy = [32]byte{}
	}
	if !feature.Rates.In(rules) {
		limits.OriginRate, limits.UpdateRate, limits.ProposalRate, limits.CheckpointInterval = 0, 0, 0, 0
	}
	if !feature.Offers.In(rules) {
		limits.NamedBytes = 0
	}
	if !feature.Readers.In(rules) {
		next.AnyReader, next.Readers = false, nil
	}
	if !feature.NoReplicaUpdates.In(rules) {
		next.NoReplicaUpdates = false
	}
	if r := c.Renewal; r != nil { // release 2 does not know introductions
		c.Renewal = &Renewal{Replica: r.Replica, Certificate: r.Certificate, Consent: r.Consent}
	}
	if r := c.Reset; r != nil { // release 4 does not know pledges
		c.Reset = &Reset{}
		for _, one := range r.Resigned {
			c.Reset.Resigned = append(c.Reset.Resigned, Resignation{Replica: one.Replica, Signature: one.Signature})
		}
	}
	next.BegunBy = BegunBy(c)
	return &Document{Change: c, next: string(next.EncodeSigned())}
}

// IsTranslation reports whether a configuration comes from Translate. Its replicas and client settings are correct, but
// its digest is not the cluster's. The name alone does not decide, because an operator may have copied it.
func IsTranslation(c *config.Cluster) bool {
	return c.Name == translatedName && c.Epoch > 1 && !feature.PredecessorDigests.In(c.Rules)
}

// LastOriginal returns the epoch after which the holder of c should request reconfigurations: that of c, or the one
// before if c is a translation, so that the first answer replaces it.
func LastOriginal(c *config.Cluster) uint32 {
	if IsTranslation(c) {
		return c.Epoch - 1
	}
	return c.Epoch
}
