package reconfig

import (
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/feature"
)

// translatedName is the cluster's name in a translation. The mark must be a setting, because clients drop comments when
// they save a configuration. It is stored in their files, and must never change.
const translatedName = "translated-for-an-older-client"

// newestTranslation is the protocol version of the last release whose clients refuse later versions.
const newestTranslation = 7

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
	c.Before, c.Series, c.Next = [32]byte{}, [32]byte{}, TranslateCluster(c.Next, rules)
	if r := c.Renewal; r != nil { // release 2 does not know introductions
		c.Renewal = &Renewal{Replica: r.Replica, Certificate: r.Certificate, Consent: r.Consent}
	}
	if r := c.Reset; r != nil { // release 4 does not know pledges
		c.Reset = &Reset{}
		for _, one := range r.Resigned {
			c.Reset.Resigned = append(c.Reset.Resigned, Resignation{Replica: one.Replica, Signature: one.Signature})
		}
	}
	c.Next.BegunBy = BegunBy(c)
	return &Document{Change: c, next: string(c.Next.EncodeSigned())}
}

// TranslateCluster returns a configuration that a client can load if it supports the given protocol version. That is c
// itself if c needs no later version.
func TranslateCluster(c config.Cluster, rules int) config.Cluster {
	if c.Rules <= rules {
		return c
	}
	c.Name, c.Rules, c.Limits = translatedName, rules, SupportedLimits(c.Limits, rules)
	if !feature.RebasedChanges.In(rules) {
		c.RotatedFrom = [32]byte{}
	}
	if !feature.ProvenMembers.In(rules) {
		c.FormerF = 0
	}
	if !feature.PredecessorDigests.In(rules) {
		c.BegunBy = [32]byte{}
	}
	if !feature.Readers.In(rules) {
		c.AnyReader, c.Readers = false, nil
	}
	if !feature.NoReplicaUpdates.In(rules) {
		c.NoReplicaUpdates = false
	}
	if !feature.VersionSetting.In(rules) {
		return settingsOfRelease1(c)
	}
	return c
}

// settingsOfRelease1 returns a copy of c without the settings that release 2 added.
func settingsOfRelease1(c config.Cluster) config.Cluster {
	old := config.Cluster{Name: c.Name, ID: c.ID, Epoch: c.Epoch, Rules: c.Rules, F: c.F, K: c.K, Auth: c.Auth,
		Verification: c.Verification, Proof: c.Proof, AnyClient: c.AnyClient, Clients: c.Clients, Limits: c.Limits}
	for _, r := range c.Replicas {
		old.Replicas = append(old.Replicas, config.Replica{ID: r.ID, PeerAddress: r.PeerAddress,
			ClientAddress: r.ClientAddress, PublicKey: r.PublicKey, ShareKey: r.ShareKey})
	}
	return old
}

// SupportedLimits returns the limits without those that the given protocol version lacks.
func SupportedLimits(limits config.Limits, rules int) config.Limits {
	if !feature.Rates.In(rules) {
		limits.OriginRate, limits.UpdateRate, limits.ProposalRate, limits.CheckpointInterval = 0, 0, 0, 0
	}
	if !feature.Offers.In(rules) {
		limits.NamedBytes = 0
	}
	return limits
}

// IsTranslation reports whether a configuration comes from Translate. Its replicas and client settings are correct, but
// its digest is not the cluster's. The name alone does not decide, because an operator may have copied it.
func IsTranslation(c *config.Cluster) bool {
	return c.Name == translatedName && c.Epoch > 1 && c.Rules <= newestTranslation
}

// LastOriginal returns the epoch after which the holder of c should request reconfigurations: that of c, or the one
// before if c is a translation, so that the first answer replaces it.
func LastOriginal(c *config.Cluster) uint32 {
	if IsTranslation(c) {
		return c.Epoch - 1
	}
	return c.Epoch
}
