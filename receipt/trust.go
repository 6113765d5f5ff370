package receipt

import (
	"crypto/ed25519"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// Trust is what a verifier believes without a proof. He has it from somewhere else than the receipt.
type Trust struct {
	Cluster config.Cluster // of any epoch

	// Operators are the public keys of who may sign changes in that epoch, and Quorum how many of them have to. Without
	// them only renewals and automatic resets lead to other epochs.
	Operators []ed25519.PublicKey
	Quorum    int

	// Changes are known to have begun epochs, such as those of one's own replica. The configurations that they name,
	// before and after them, are believed like Cluster.
	Changes []Change
}

// LoadTrust reads a cluster.toml, or the one in a folder, with the operators.toml and the folder epochs beside it, if
// they are there. A replica's folder has all three.
func LoadTrust(path string) (t Trust, err error) {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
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
	if t.Changes, err = ReadChanges(dir); err != nil {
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
