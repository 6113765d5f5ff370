package backup

import (
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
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
// The signers must suffice in the trusted epoch, or in a later one to which the file's rosters and changes lead. Their
// signatures cover the file's configuration, so that one began.
func (f *File) Trust(trusted config.Cluster, operators *reconfig.Operators) error {
	if _, err := trusted.Group(); err != nil {
		return err
	}
	if trusted.ID != f.Cluster.ID {
		return fmt.Errorf("%w: the backup is of cluster %x, and the configuration of cluster %x",
			ErrUntrusted, f.Cluster.ID[:8], trusted.ID[:8])
	}
	// The rosters usually suffice, and long client lists make the changes slow to parse.
	if f.signedIn(succession.Trusted(succession.RosterOf(&trusted))) || f.follows(&trusted, operators, nil) == nil {
		return nil
	}
	if err := f.follows(&trusted, operators, f.changes); err != nil {
		return fmt.Errorf("%w: fewer than %d of its signing keys are in that configuration, and %s; it may be "+
			"forged, or replicas have rotated their keys", ErrUntrusted, trusted.F+1, err.Error())
	}
	return nil
}

// signedIn reports whether the file's signers suffice in an epoch, in which they may have other IDs.
func (f *File) signedIn(c succession.Candidate) bool {
	return c.Accepts(func(_ int, key ed25519.PublicKey) bool {
		return slices.ContainsFunc(f.Cluster.Replicas, func(r config.Replica) bool {
			return r.PublicKey.Equal(key) && slices.Contains(f.Signers, r.ID)
		})
	})
}

// follows checks that the file's rosters and some changes lead to an epoch in which its signers suffice.
func (f *File) follows(from *config.Cluster, operators *reconfig.Operators, changes []json.RawMessage) error {
	var e succession.Evidence
	for _, text := range changes {
		d, err := reconfig.ParseDocument(text)
		if err != nil {
			return fmt.Errorf("one of its reconfigurations cannot be read: %w", err)
		}
		e.Changes = append(e.Changes, d)
	}
	if err := e.ReadAnnotations(f.text); err != nil {
		return fmt.Errorf("its %s has an %w", config.ClusterFile, err)
	}
	later, stop := e.Candidates(from, operators)
	last := from.Epoch
	for _, c := range later {
		if last = c.Epoch; f.signedIn(c) {
			return nil
		}
	}
	switch {
	case from.Epoch >= f.Cluster.Epoch:
		return errors.New("it contains no reconfigurations that lead from the trusted epoch to its own")
	case last < f.Cluster.Epoch:
		return fmt.Errorf("the change to epoch %d is not trusted: %w", last+1, stop)
	}
	return errors.New("nothing proves that its epoch began")
}
