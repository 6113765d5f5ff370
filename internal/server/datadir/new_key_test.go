package datadir

import (
	"errors"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/vfs"
)

// TestDamagedNewKey damages a new session key as soon as it is written: once, and then each time.
func TestDamagedNewKey(t *testing.T) {
	for damages, want := range map[int]error{1: nil, 2: ErrStorage} {
		t.Run("", func(t *testing.T) {
			m := newMachine(t)
			defer vfs.Intercept(m.cfg.Dir, func(op vfs.Op) (func(), error) {
				if op.Kind != vfs.KindRename || op.Path != m.path(config.SessionKeyFile(2)) || damages == 0 {
					return nil, nil
				}
				damages--
				return func() { must(t, vfs.WriteFile(op.Path, []byte("damaged"), 0o600)) }, nil
			})()
			err := m.with(func(d *Dir, cfg config.Config) error {
				if err := forget(d, cfg); err != nil {
					return err
				}
				return certify(d, cfg)
			})
			if !errors.Is(err, want) || damages != 0 {
				t.Errorf("got %v, want %v; %d writes are missing", err, want, damages)
			}
		})
	}
}
