package datadir

import (
	"fmt"
	"slices"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/sys/vfs"
)

// UnusedKeyPrefix, followed by a number, names an identity key that Forget has set aside.
const UnusedKeyPrefix = config.NextKeyFile + ".unused-"

// Forget records a complete loss. Unlike RecordLoss, it keeps no key that waits for certification, because an intruder
// may have left it.
func (d *Dir) Forget(cfg config.Config, why string) error {
	if err := d.remove(ResultsFile); err != nil { // an intruder's checksums would make a correct replay differ
		return fmt.Errorf("%w: %w", ErrStorage, err)
	}
	return d.declareLoss(cfg, membership.Loss{}, why)
}

// declareLoss records a loss that an operator has declared.
func (d *Dir) declareLoss(cfg config.Config, extent membership.Loss, why string) error {
	if err := d.endIdentityMove(cfg); err != nil {
		return fmt.Errorf("%w: cannot rename %s: %w; the data directory must be writable", ErrStorage,
			config.NextKeyFile, err)
	}
	if err := d.withdrawFirstUse(); err != nil {
		return err
	}
	return d.replaceLoss(cfg, extent, why)
}

// endIdentityMove installs the next identity key if the configuration lists it, and otherwise sets it aside. The file
// is never deleted or overwritten, because the peers may have certified the key while the replica was stopping.
func (d *Dir) endIdentityMove(cfg config.Config) error {
	next, pending := d.Keys()[config.NextKeyFile]
	if !pending {
		return nil
	}
	name := config.KeyFile
	if self, _ := cfg.Cluster.Replica(cfg.Node.ID); !next.Of(self) {
		name = d.freeName(UnusedKeyPrefix)
	}
	return d.create(name, func() error { return vfs.Rename(d.join(config.NextKeyFile), d.join(name)) })
}

// freeName appends the lowest number to prefix for which the directory has no entry.
func (d *Dir) freeName(prefix string) string {
	for i := 1; ; i++ {
		if name := fmt.Sprint(prefix, i); !d.has(name) {
			return name
		}
	}
}

// errRemoved explains why a configuration lists none of the replica's keys. The replica does not use a key that was set
// aside, because only an operator knows whether it is an intruder's.
func (d *Dir) errRemoved(c *config.Cluster) error {
	for _, name := range d.names() {
		if !strings.HasPrefix(name, UnusedKeyPrefix) {
			continue
		}
		key, err := config.ReadPermanent(d.join(name))
		if err == nil && slices.ContainsFunc(c.Replicas, key.Of) {
			return fmt.Errorf("%w: epoch %d lists the identity key in %s, which prime recover has set aside; if you "+
				"created that key with --device, rename the file to %s and restart the replica; otherwise replace the "+
				"replica", ErrRemoved, c.Epoch, d.join(name), config.NextKeyFile)
		}
	}
	return fmt.Errorf("%w; epoch %d has other members", ErrRemoved, c.Epoch)
}
