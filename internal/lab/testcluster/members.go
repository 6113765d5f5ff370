package testcluster

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Operators returns the operators of a cluster that one key may reconfigure.
func Operators(key ed25519.PrivateKey) reconfig.Operators {
	return reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{key.Public().(ed25519.PublicKey)}}
}

// InstallOperator makes a key the only operator, in the directories of the cluster and of all its replicas.
func (c *Cluster) InstallOperator(key ed25519.PrivateKey) {
	c.tb.Helper()
	installOperators(c.tb, c.Dir, Operators(key))
	for _, r := range c.Config.Replicas {
		installOperators(c.tb, c.ReplicaDir(r.ID), Operators(key))
	}
}

func installOperators(tb TB, dir string, operators reconfig.Operators) {
	tb.Helper()
	if err := vfs.WriteFile(filepath.Join(dir, reconfig.OperatorsFile), operators.Encode(), 0o644); err != nil {
		tb.Fatal(fmt.Sprintf("cannot install the operators: %v", err))
	}
}

// Keygen is prime keygen: it creates the directory of a replica that is about to be added, with ports from [Addresses].
func Keygen(tb TB, dir string, id int) config.Replica {
	tb.Helper()
	r, err := Addresses(id)
	if err == nil {
		r, _, err = config.Keygen(dir, r)
	}
	if err != nil {
		tb.Fatal(fmt.Sprintf("cannot create r%d: %v", id, err))
	}
	return r
}

// Join is prime join --running: it completes a directory from [Keygen] with the configuration that lists its replica.
func Join(tb TB, dir string, next config.Cluster, node config.Node, operators reconfig.Operators) config.Config {
	tb.Helper()
	cfg, err := config.JoinRunning(dir, next, node)
	if err != nil {
		tb.Fatal(fmt.Sprintf("cannot join the cluster: %v", err))
	}
	installOperators(tb, dir, operators)
	return cfg
}

// Edit changes the cluster.toml and node.toml in a data directory. The replica reads them at its next start.
func Edit(tb TB, dir string, edit func(*config.Cluster, *config.Node)) {
	tb.Helper()
	cfg, err := config.Load(dir)
	if err == nil {
		edit(&cfg.Cluster, &cfg.Node)
		err = vfs.WriteFile(filepath.Join(dir, config.NodeFile), cfg.Node.Encode(), 0o600)
	}
	if err == nil {
		err = vfs.WriteFile(filepath.Join(dir, config.ClusterFile), cfg.Cluster.Encode(), 0o644)
	}
	if err != nil {
		tb.Fatal(fmt.Sprintf("cannot edit the configuration: %v", err))
	}
}

// EraseState deletes all files in the directory of a stopped replica, except its configuration and identity key.
func EraseState(tb TB, dir string) {
	tb.Helper()
	kept := []string{config.ClusterFile, config.NodeFile, config.KeyFile, reconfig.OperatorsFile}
	files, err := vfs.ReadDir(dir)
	for _, f := range files {
		if !slices.Contains(kept, f.Name()) {
			err = errors.Join(err, vfs.RemoveAll(filepath.Join(dir, f.Name())))
		}
	}
	if err != nil {
		tb.Fatal(fmt.Sprintf("cannot delete a replica's files: %v", err))
	}
}
