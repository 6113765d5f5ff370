package datadir

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// A replica signs rosters in memory, so a change of epoch waits for no additional write. A crash loses none of its
// signatures: each start signs again, from the stored reconfigurations. That also covers the changes that the replica
// followed under an earlier release.

// openRosters reads the ledger, and adds the rosters of the stored reconfigurations.
func (d *Dir) openRosters(cfg config.Config) (err error) {
	if d.rosters, err = succession.OpenStore(d.path, cfg.Cluster.ID); err != nil {
		return fmt.Errorf("%w: %w", ErrStorage, err)
	}
	followed := d.chain.Served(0)
	if len(followed) == 0 {
		return nil
	}
	own := []*config.Cluster{&cfg.Cluster, d.Former(cfg)}
	// If the first configuration is unusable, the peers supply its roster.
	if text, err := vfs.ReadFile(reconfig.Former(d.path)); err == nil {
		if first, err := config.ParseCluster(formerFile, text); err == nil {
			own = append(own, &first)
		}
	}
	d.rosters.Record(followed, own, d.sessionKeys(cfg)...)
	return nil
}

// sessionKeys returns the keys with which the replica may have been a member.
func (d *Dir) sessionKeys(cfg config.Config) (keys []ed25519.PrivateKey) {
	if len(cfg.Key) == ed25519.PrivateKeySize {
		keys = append(keys, cfg.Key)
	}
	for _, p := range d.Keys() {
		if p.Key != nil {
			keys = append(keys, p.Key)
		}
	}
	return keys
}

// Rosters returns the replica's signed rosters. Resume must have succeeded.
func (d *Dir) Rosters() *succession.Ledger { return &d.rosters.Ledger }

// SignRosters records the rosters of confirmed changes, and signs those of the epochs after that of cfg. It does
// nothing before Resume.
func (d *Dir) SignRosters(cfg config.Config, begun ...*reconfig.Document) {
	if d.rosters != nil {
		d.rosters.Record(begun, []*config.Cluster{&cfg.Cluster}, d.sessionKeys(cfg)...)
	}
}

// SaveRosters makes the signed rosters durable.
func (d *Dir) SaveRosters() error {
	switch {
	case d.lock.Load() == nil:
		return errNotLocked
	case d.rosters == nil:
		return nil
	}
	return d.rosters.Save()
}

// DropRosters removes the stored rosters of a stopped replica, because an intruder may have forged them. The replica
// copies them from its peers again.
func (d *Dir) DropRosters() error {
	if d.lock.Load() == nil {
		return errNotLocked
	}
	path := d.join(succession.File)
	err := vfs.Remove(path)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = fsutil.SyncFolder(filepath.Dir(path))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cannot remove the signed rosters: %w; the data directory must be writable", err)
	}
	return nil
}
