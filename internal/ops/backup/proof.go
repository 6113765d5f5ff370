package backup

import (
	"errors"
	"fmt"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// ErrUntrusted is a backup of which nothing shows that it is of the cluster that somebody trusts.
var ErrUntrusted = errors.New("the backup cannot be traced to the trusted configuration")

// verify demands the signatures of f+1 replicas of the configuration that the file has, and no others.
func (f *File) verify(all []signature) error {
	g, err := f.Cluster.Group()
	if err != nil {
		return err
	}
	a := reconfig.Attestation{Ordinal: f.Manifest.Ordinal, Digest: f.Manifest.Digest(), Form: f.form}
	for _, s := range all {
		if slices.Contains(f.Signers, s.Replica) {
			return fmt.Errorf("%w: r%d has signed twice", ErrUnproven, s.Replica)
		}
		if !a.Signed(f.Cluster, s.Replica, s.Signature) {
			return fmt.Errorf("%w: r%d has not signed this checkpoint with this configuration", ErrUnproven, s.Replica)
		}
		f.Signers = append(f.Signers, s.Replica)
	}
	if len(f.Signers) < g.OneCorrect() {
		return fmt.Errorf("%w: signatures of %d replicas are required, and it has %d", ErrUnproven, g.OneCorrect(),
			len(f.Signers))
	}
	return nil
}

// Trust says why somebody who trusts a configuration, of any epoch, cannot believe the backup: anybody can make one of
// a cluster of his own. operators are those of that epoch; nil if they are not known.
//
// It is believed if f+1 replicas of the trusted epoch have signed, or if the changes in it lead from there to those
// that have.
func (f *File) Trust(trusted config.Cluster, operators *reconfig.Operators) error {
	g, err := trusted.Group()
	if err != nil {
		return err
	}
	if trusted.ID != f.Cluster.ID {
		return fmt.Errorf("%w: the backup is of cluster %x, and the configuration of cluster %x",
			ErrUntrusted, f.Cluster.ID[:8], trusted.ID[:8])
	}
	known := 0
	for _, id := range f.Signers {
		signer, _ := f.Cluster.Replica(id)
		if slices.ContainsFunc(trusted.Replicas, func(r config.Replica) bool { return r.PublicKey.Equal(signer.PublicKey) }) {
			known++
		}
	}
	if known >= g.OneCorrect() {
		return nil
	}
	if err := f.follows(trusted, operators); err != nil {
		return fmt.Errorf("%w: %d of its signing keys are in that configuration, %d are required, and %s; it may be "+
			"forged, or replicas have rotated their keys: in that case trust the %s with which it was taken, or that of "+
			"epoch %d", ErrUntrusted, known, g.OneCorrect(), err.Error(), config.ClusterFile, f.Cluster.Epoch)
	}
	return nil
}

var errNoWay = errors.New("it contains no reconfigurations that lead from the trusted epoch to its own")

// follows demands that the changes in the file lead from a configuration to the file's.
func (f *File) follows(from config.Cluster, operators *reconfig.Operators) error {
	var chain []*reconfig.Document
	for _, text := range f.changes {
		d, err := reconfig.ParseDocument(text)
		if err != nil {
			return fmt.Errorf("one of its reconfigurations cannot be read: %w", err)
		}
		if d.Change.Epoch > from.Epoch {
			chain = append(chain, d)
		}
	}
	if len(chain) == 0 || chain[0].Change.Before != from.Digest() || reconfig.Linked(chain, f.Cluster) != nil {
		return errNoWay
	}
	if operators != nil {
		_, _, err := reconfig.Follow(from, *operators, chain)
		return err
	}
	if _, err := reconfig.FollowUnsigned(from, chain); err != nil {
		return fmt.Errorf("its reconfigurations cannot be verified without the %s next to the trusted configuration",
			reconfig.OperatorsFile)
	}
	return nil
}
