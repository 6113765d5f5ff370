package reconfig

import (
	"crypto/ed25519"
	"path/filepath"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Signers are the operators whose signature the document has, and it is theirs.
func (d *Document) Signers() (keys []ed25519.PublicKey) {
	statement := d.signed().statement()
	for _, one := range d.signatures {
		if ed25519.Verify(one.operator, statement, one.signature) {
			keys = append(keys, one.operator)
		}
	}
	return keys
}

// Began is when a replica noted, in its folder, that the epoch of a change has begun; the zero time if it does not say.
func Began(dir string, d *Document) time.Time {
	info, err := vfs.Stat(filepath.Join(dir, chainFolder, begunFile(d.Change.Epoch)))
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

// formerFile, beside the changes, is the cluster.toml before the first of them.
const formerFile = "former.toml"

// Former is the path of the cluster.toml before the first change that a replica's folder has. There may be none.
func Former(dir string) string { return filepath.Join(dir, chainFolder, formerFile) }

// keepFormer keeps the cluster.toml that the first change replaces, so that people can be told what that made
// different. Nothing else needs it, so nothing fails without. The caller holds writing.
func (c *Chain) keepFormer(d *Document) {
	if len(c.begun) > 0 || c.gone.Before > 0 {
		return
	}
	was, err := config.LoadCluster(filepath.Join(filepath.Dir(c.dir), config.ClusterFile))
	if err == nil && was.Digest() == d.Change.Before {
		_ = c.write(formerFile, was.Encode())
	}
}

// Linked demands that changes follow each other without gaps and lead to a configuration. It does not show that they
// happened: anybody can make up a past that ends with that configuration.
func Linked(chain []*Document, to config.Cluster) error {
	for i, d := range chain {
		if i > 0 {
			if err := follows(chain[i-1], d); err != nil {
				return err
			}
		}
	}
	if len(chain) == 0 && to.Epoch > 1 { // a new member knows none
		return fault("epoch", "ask another replica", "this replica does not have the changes that led to epoch %d", to.Epoch)
	}
	if n := len(chain); n > 0 && chain[n-1].Change.Next.Digest() != to.Digest() {
		return fault("epoch", "ask another replica", "the changes do not lead to the configuration of epoch %d", to.Epoch)
	}
	return nil
}
