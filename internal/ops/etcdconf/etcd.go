// Package etcdconf has what the operator's tools know about prime-etcd: its cluster settings, and the names of its
// frontends.
package etcdconf

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/errkind"
)

// EtcdVersion is the store version of a new prime-etcd cluster: the newest.
const EtcdVersion = 3

// EndsLeases is the first store version in which a raise of the revision makes the existing leases unrenewable.
const EndsLeases = 3

// EtcdName is the default name of a prime-etcd cluster.
const EtcdName = "prime-etcd"

// etcdUpdateBytes is the largest update of prime-etcd. Larger requests are sent in parts of this size.
const etcdUpdateBytes = 1 << 20

// etcdSnapshot is the prefix of the store's snapshots in every store version.
const etcdSnapshot = "prime-etcd snapshot "

// ForEtcd applies the settings of prime-etcd to a new cluster. Its clients are frontends, so they also become readers.
func ForEtcd(c *config.Cluster) {
	c.Auth, c.NoReplicaUpdates, c.ApplicationVersion = config.AuthClient, true, EtcdVersion
	c.Limits.UpdateBytes, c.Limits.RequestBytes = etcdUpdateBytes, etcdUpdateBytes
	c.Readers = Union(c.Clients, c.Readers)
}

// LooksLikeEtcd reports whether a cluster has the settings that ForEtcd gives it. cluster.toml does not name the
// application, so this is a guess: use it for defaults and advice only.
func LooksLikeEtcd(c config.Cluster) bool {
	return c.Auth == config.AuthClient && c.NoReplicaUpdates && !c.AnyClient && c.Reset == config.ResetForbidden &&
		len(Union(c.Readers, c.Clients)) == len(c.Readers) &&
		(c.Name == EtcdName || c.Limits.UpdateBytes == etcdUpdateBytes && c.Limits.RequestBytes == etcdUpdateBytes)
}

// IsEtcdSnapshot reports whether an application snapshot is prime-etcd's. whole yields the entire snapshot again.
func IsEtcdSnapshot(snapshot io.Reader) (is bool, whole io.Reader, err error) {
	prefix, err := io.ReadAll(io.LimitReader(snapshot, int64(len(etcdSnapshot))))
	return string(prefix) == etcdSnapshot, io.MultiReader(bytes.NewReader(prefix), snapshot), err
}

// Union returns the keys of both lists in order, without duplicates.
func Union(a, b [][32]byte) (all [][32]byte) {
	seen := map[[32]byte]bool{}
	for _, list := range [][][32]byte{a, b} {
		for _, key := range list {
			if !seen[key] {
				seen[key], all = true, append(all, key)
			}
		}
	}
	return all
}

// CheckRestore refuses to restore a backup of prime-etcd with settings under which its replicas would not start.
func CheckRestore(next config.Cluster) error {
	if next.CheckEtcd(config.ClusterFile) == nil {
		return nil
	}
	return errkind.Invalid(errors.New("the backup is of prime-etcd, which does not run with the new cluster's settings; " +
		"create the cluster with prime-etcd init, or with prime join --app etcd"))
}

// CheckForced refuses a forced reconfiguration that stays at store version 0, which cannot raise the revision, unless
// settings, the operator's edits, name that version. The operator must choose, because the application is a guess, and
// a switch cannot be undone.
func CheckForced(next config.Cluster, settings []string) error {
	chosen := slices.ContainsFunc(settings, func(s string) bool {
		name, _, _ := strings.Cut(s, "=")
		return strings.TrimSpace(name) == "application_version"
	})
	if chosen || next.ApplicationVersion > 0 || !LooksLikeEtcd(next) {
		return nil
	}
	return errkind.Invalid(errors.New("--survivors: at store version 0, prime-etcd would reuse the discarded " +
		"revisions, and watchers would miss writes; add application_version=1, or application_version=0 if the " +
		"application is not prime-etcd or a replica or frontend lacks store version 1 " +
		"(docs/operate/upgrade.md#switch-the-store-version)"))
}
