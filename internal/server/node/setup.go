package node

import (
	"crypto/rand"
	"fmt"
	"path/filepath"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/state/merkle"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/threshold"
	"github.com/primebft/prime/transport"
)

// openShares is the key shares of a cluster whose proofs are threshold signatures, and this replica's; nil in others.
func openShares(cfg config.Config, g group.Group, scheme threshold.Scheme) (threshold.Group, error) {
	c := cfg.Cluster
	if c.Proof == "" || c.Proof == config.ProofList {
		return nil, nil
	}
	if scheme == nil || scheme.Name() != string(c.Proof) {
		return nil, fmt.Errorf("proof = %q in %s, but this binary does not include that threshold signature scheme: open "+
			"the replica with prime.WithThreshold and the scheme, or create the cluster with proof = \"list\"",
			c.Proof, config.ClusterFile)
	}
	s := threshold.Setup{Cluster: c.ID, Quorum: g.Quorum(), Self: cfg.Node.ID, Secret: cfg.Share.Secret}
	for _, r := range c.Replicas {
		s.Keys = append(s.Keys, r.ShareKey)
	}
	opened, err := scheme.Open(s)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", filepath.Join(cfg.Dir, config.ShareFile), err)
	}
	return opened, nil
}

// keys are the public keys of an epoch, its signature scheme, and the replica's threshold shares (nil if unused).
type keys struct {
	ring   *sign.Keyring
	scheme sign.Scheme
	shares threshold.Group
}

// openKeys returns the keys with which a replica signs and verifies.
func openKeys(cfg config.Config, shared *host.Shared, scheme threshold.Scheme) (k keys, err error) {
	if k.scheme, err = sign.ForRule(cfg.Cluster.Verification); err != nil {
		return k, err
	}
	if k.shares, err = openShares(cfg, shared.Group(), scheme); err != nil {
		return k, err
	}
	k.ring, err = shared.Keyring(k.shares)
	return k, err
}

// signer returns a new signer of the replica.
func (k keys) signer(cfg config.Config) (*sign.Signer, error) {
	s, err := sign.NewSigner(k.ring, k.scheme, group.ID(cfg.Node.ID), cfg.Key)
	if err == nil {
		s.UseThreshold(k.shares)
	}
	return s, err
}

// localOf returns the local settings of a replica's host, without its log and what it knows of epochs.
func localOf(cfg config.Config, wall int64, check bool) host.Local {
	l := host.LocalOf(cfg.Node, cfg.Cluster)
	l.Wall, l.Check = wall, check
	_, _ = rand.Read(l.Seed[:]) // never fails
	return l
}

// MaxFrame is the largest frame of each class that replicas of a cluster exchange, in bytes. Faults of c make it 1.
func MaxFrame(c config.Cluster) func(transport.Class) int {
	shared, err := host.NewShared(c)
	if err != nil {
		return func(transport.Class) int { return 1 }
	}
	timely, all := shared.MaxFrames()
	return func(class transport.Class) int {
		switch class {
		case transport.Timely:
			return timely
		case transport.Bulk:
			return transfer.MaxFrame(merkle.Size)
		}
		return all
	}
}

// MaxTimelyWithoutOffers is the largest TIMELY frame that brings no requests.
func MaxTimelyWithoutOffers(c config.Cluster) int {
	c.Rules = min(c.Rules, feature.Offers.Since()-1)
	return MaxFrame(c)(transport.Timely)
}
