// Package newcluster has the parts of creating a cluster that prime and prime-etcd share: the first operator, key
// shares and warnings.
package newcluster

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/threshold/bls"
)

// FirstOperator makes the operator of a new cluster: a key in its folder, whose public half all replicas know. It
// returns the key's file.
func FirstOperator(dir string, cluster config.Cluster) (string, error) {
	public, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return "", err
	}
	operators := reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{public}}
	errs := []error{clusterdir.Install(dir, operators)}
	for _, r := range cluster.Replicas {
		errs = append(errs, clusterdir.Install(filepath.Join(dir, fmt.Sprintf("r%d", r.ID)), operators))
	}
	file := filepath.Join(dir, "operator.key")
	err = errors.Join(append(errs, config.WriteOperatorKey(file, key))...)
	if err != nil { // a new cluster is made whole or not at all
		return "", errors.Join(err, fsutil.DiscardFolder(dir))
	}
	return file, nil
}

// Shares makes the key shares of a cluster whose other private keys are all made here too; nil if it has none.
func Shares(c *config.Cluster) ([][]byte, error) {
	if c.Proof != config.ProofBLS {
		return nil, nil
	}
	sizes, err := c.Group()
	if err != nil || sizes.N() != len(c.Replicas) {
		return nil, errors.Join(err, c.Validate()) // says what is wrong
	}
	keys, err := bls.Deal(sizes.N(), sizes.Quorum())
	if err != nil {
		return nil, err
	}
	c.Replicas = slices.Clone(c.Replicas)
	for i := range c.Replicas {
		c.Replicas[i].ShareKey = keys.Public[i]
	}
	return keys.Secrets, nil
}
