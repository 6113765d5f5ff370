package receipt

import (
	"crypto/ed25519"
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Trust is the verifier's trust anchor. It must not come from the party that presents the receipt.
type Trust struct {
	Cluster config.Cluster // of any epoch; a newer one retires more keys

	// Operators are the keys that may sign reconfigurations in that epoch, and Quorum is the number of signatures
	// required. Without them, only key rotations and automatic resets can link to other epochs.
	Operators []ed25519.PublicKey
	Quorum    int

	// Changes are reconfigurations that are known to have taken effect, such as those on the verifier's own replica.
	// The configurations before and after each are trusted like Cluster.
	Changes []Change

	// AcceptRetiredKeys accepts a receipt whose signing keys have since been rotated or replaced. An attacker who has
	// ever collected f+1 keys of one epoch can forge such a receipt. It is prime verify --accept-retired-keys.
	AcceptRetiredKeys bool
}

// LoadTrust reads a cluster.toml, given its path or directory. It also reads operators.toml and the epochs directory
// beside it, if they exist. A replica's data directory has all three.
//
// A replica prunes no roster, but keeps only the last 32 MiB of the documents that [Backward] needs, and none from
// before it joined. After a forced reconfiguration with at most f survivors, only a survivor has the earlier rosters.
// The file cluster.toml.epoch-N of prime change lists retired keys, so it is read only if path names it.
func LoadTrust(path string) (t Trust, err error) {
	if info, err := vfs.Stat(path); err == nil && info.IsDir() {
		path = filepath.Join(path, config.ClusterFile)
	}
	if t.Cluster, err = config.LoadCluster(path); err != nil {
		return Trust{}, err
	}
	dir := filepath.Dir(path)
	operators, err := reconfig.ReadOperators(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Trust{}, err
	}
	t.Operators, t.Quorum = operators.Keys, operators.Quorum
	if t.Changes, err = readChanges(dir, &t.Cluster); err != nil {
		return Trust{}, err
	}
	return t, nil
}

// operators are those of Cluster; nil if they are not known.
func (t *Trust) operators() (*reconfig.Operators, error) {
	if len(t.Operators) == 0 {
		return nil, nil
	}
	o := &reconfig.Operators{Quorum: t.Quorum, Keys: t.Operators}
	return o, o.Validate()
}
