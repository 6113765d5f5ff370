package datadir

import (
	"crypto/ed25519"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/crypto/identity"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Loss is the content of RenewalFile: the replica has lost state, and needs a new session key.
type Loss struct {
	Why     string    `json:"why"`
	Since   time.Time `json:"since"`
	Session string    `json:"session"`         // the new public key, in hexadecimal
	OnlyLog bool      `json:"log,omitempty"`   // see membership.Loss
	Epoch   uint32    `json:"epoch,omitempty"` // likewise
	Born    int64     `json:"born,omitempty"`  // as in the marker

	Survivor bool `json:"survivor,omitempty"` // see membership.Loss
	// Offered is the digest of the configuration that operators last asked a survivor to force, in hexadecimal.
	Offered string `json:"offered,omitempty"`
}

func (l *Loss) extent() membership.Loss {
	return membership.Loss{OnlyLog: l.OnlyLog, Epoch: l.Epoch, Survivor: l.Survivor}
}

// RetiresKey reports whether the replica must not use its session key even after a forced change. l may be nil.
func (l *Loss) RetiresKey() bool { return l != nil && l.Epoch == 0 && !l.OnlyLog && !l.Survivor }

// Precedes reports whether the loss concerns only an epoch before that of cfg. l may be nil.
func (l *Loss) Precedes(cfg config.Config) bool {
	return l != nil && l.Epoch != 0 && l.Epoch < cfg.Cluster.Epoch
}

// Loss returns the recorded loss; nil if there is none.
func (d *Dir) Loss() (*Loss, error) {
	l := &Loss{}
	exists, err := d.decode(RenewalFile, l)
	if !exists {
		return nil, nil
	}
	if key, bad := hex.DecodeString(l.Session); err == nil && (bad != nil || len(key) != ed25519.PublicKeySize) {
		err = fmt.Errorf("session is %.80q, which is not a public key", l.Session)
	}
	if err != nil {
		return nil, d.damaged(RenewalFile, err)
	}
	return l, nil
}

func (d *Dir) rotation(cfg config.Config, l *Loss) membership.Rotation {
	switch self, _ := cfg.Cluster.Replica(cfg.Node.ID); {
	case hex.EncodeToString(self.PublicKey) == l.Session:
		return membership.RotationGranted
	case d.keyOf(l) == nil:
		return membership.RotationKeyless
	}
	return membership.RotationPending
}

func (d *Dir) keyOf(l *Loss) ed25519.PrivateKey {
	for _, p := range d.Keys() {
		if p.Key != nil && hex.EncodeToString(p.Key.Public().(ed25519.PublicKey)) == l.Session {
			return p.Key
		}
	}
	return nil
}

// Keys returns the private keys in the directory. The caller must not modify them.
func (d *Dir) Keys() config.Keys {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.keys
}

func (d *Dir) reloadKeys() error {
	keys, err := config.ReadKeys(d.path)
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.keys = keys
	return nil
}

// NewKey returns the session key that the peers are to certify.
func (d *Dir) NewKey(cfg config.Config) (ed25519.PrivateKey, error) {
	l, err := d.Loss()
	if err != nil {
		return nil, err
	}
	if l == nil || d.rotation(cfg, l) != membership.RotationPending {
		return nil, errors.New("the data directory has no key that waits for certification; restart the replica")
	}
	return d.keyOf(l), nil
}

// RecordLoss records that the replica needs a new key, unless a valid record covers the loss already.
func (d *Dir) RecordLoss(cfg config.Config, extent membership.Loss, why string) error {
	if err := d.withdrawFirstUse(); err != nil {
		return err
	}
	l, _ := d.Loss() // a damaged record is replaced
	if l != nil && l.extent().Covers(extent) && d.rotation(cfg, l) == membership.RotationPending {
		return d.dropEnding(extent)
	}
	return d.replaceLoss(cfg, extent, why)
}

// replaceLoss records a loss with a new key, and reads both back. It writes them once more if the disk has damaged
// either, because the replica could otherwise not rotate its key until its next start.
func (d *Dir) replaceLoss(cfg config.Config, extent membership.Loss, why string) error {
	for range 2 {
		if err := d.writeLoss(cfg, extent, why); err != nil {
			return err
		}
		if _, err := d.NewKey(cfg); err == nil {
			return nil
		}
	}
	return fmt.Errorf("%w: the new session key cannot be read back from %s; check the disk", ErrStorage, d.path)
}

// writeLoss writes the record of a loss and its key. The record commits the change, and the key completes it: a start
// that finds the record without its key repeats this function.
func (d *Dir) writeLoss(cfg config.Config, extent membership.Loss, why string) error {
	public, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return err
	}
	err = d.storeLoss(Loss{Why: why, Since: time.Now().UTC(), Session: hex.EncodeToString(public),
		OnlyLog: extent.OnlyLog, Epoch: extent.Epoch, Survivor: extent.Survivor})
	if err == nil {
		err = d.dropEnding(extent)
	}
	if err == nil {
		err = d.writeKey(cfg, key)
	}
	if err != nil {
		return fmt.Errorf("%w: cannot record that this replica needs a new key: %w; the data directory must be writable "+
			"and have free space", ErrStorage, err)
	}
	return d.reloadKeys()
}

func (d *Dir) storeLoss(l Loss) error {
	return d.replace(RenewalFile, func(born int64) ([]byte, error) {
		l.Born = born
		return json.MarshalIndent(l, "", "  ")
	})
}

// dropEnding removes the record of the epoch's end, which the peers know better. It stays with a log that may return.
func (d *Dir) dropEnding(extent membership.Loss) error {
	if extent.OnlyLog {
		return nil
	}
	return d.remove(EndingFile)
}

// writeKey atomically stores the key for the next epoch, in place of one from a rotation that did not complete.
func (d *Dir) writeKey(cfg config.Config, key ed25519.PrivateKey) error {
	name := config.SessionKeyFile(cfg.Cluster.Epoch + 1)
	return d.create(name, func() error {
		temp := d.join(name + dirlock.TempSuffix + "0")
		if err := vfs.Remove(temp); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := config.WriteKey(temp, key, fmt.Sprintf("replica r%d since its renewal", cfg.Node.ID)); err != nil {
			return err
		}
		return vfs.Rename(temp, d.join(name))
	})
}

// WithdrawLoss removes the record of a loss. The new key stays, because the peers may be certifying it.
func (d *Dir) WithdrawLoss() error { return d.remove(RenewalFile) }

// DropNewKey removes the key that was requested for a loss in an epoch that has ended without certifying it.
func (d *Dir) DropNewKey(l *Loss) error {
	name := config.SessionKeyFile(l.Epoch + 1)
	if key := d.keyOf(l); key == nil || !key.Equal(d.Keys()[name].Key) {
		return nil
	}
	return errors.Join(d.remove(name), d.reloadKeys())
}

// Prepare makes the writes that a plan requires before the log is opened. why describes the loss that it records.
func (d *Dir) Prepare(cfg config.Config, p membership.Plan, why string, log *slog.Logger) error {
	if p.Record != membership.NoCause {
		if err := d.replaceLoss(cfg, p.Loss, why); err != nil {
			return err
		}
	}
	if p.Refusal != membership.NotRefused {
		return nil
	}
	if p.Settle {
		m, _ := d.marker()
		if err := d.writeMarker(m); err != nil {
			return err
		}
	}
	if err := d.remove(MovedFile); err != nil || !p.FinishRotation { // no later copy may carry the statement
		return err
	}
	if err := d.SaveConfig(); err != nil { // the previous cluster.toml cannot be loaded without the old keys
		return err
	}
	// The record goes last, so that an interrupted start repeats these steps.
	if err := d.MarkNew(); err != nil {
		return fmt.Errorf("cannot finish the key rotation: %w; the data directory must be writable and have free space", err)
	}
	if err := d.removeOldKeys(cfg); err != nil {
		log.Warn("cannot remove the files of a finished key rotation", "error", err)
	}
	return d.remove(RenewalFile)
}

// removeOldKeys removes the keys that a rotation has replaced.
func (d *Dir) removeOldKeys(cfg config.Config) error {
	self, _ := cfg.Cluster.Replica(cfg.Node.ID)
	errs := []error{d.SaveRosters(), identity.Settle(d.path, self)} // the old keys cannot sign the rosters again
	for name, p := range d.Keys() {
		if session, _ := filepath.Match(config.SessionKeys, name); session && !cfg.Key.Equal(p.Key) {
			errs = append(errs, d.remove(name))
		}
	}
	return errors.Join(append(errs, d.reloadKeys())...)
}
