package datadir

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/crypto/identity"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/sys/vfs"
)

func recoverDir(d *Dir, cfg config.Config) error { return d.Forget(cfg, "a test") }

// recoverWithDevice acts like prime recover --device, and returns the rotation that moves the identity key.
func (m *machine) recoverWithDevice() (move *reconfig.Document) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(m.T, err)
	public, err := config.DevicePublic(&key.PublicKey)
	must(m.T, errors.Join(err, m.with(recoverDir)))
	must(m.T, identity.Await(m.cfg.Dir, config.Device{At: "test:device", Public: public}, 1))
	consent := func(statement []byte) ([]byte, error) {
		digest := sha256.Sum256(statement)
		r, s, err := ecdsa.Sign(rand.Reader, key, digest[:])
		must(m.T, err)
		return append(r.FillBytes(make([]byte, 32)), s.FillBytes(make([]byte, 32))...), nil
	}
	must(m.T, m.with(func(d *Dir, cfg config.Config) error {
		session, err := d.NewKey(cfg)
		must(m.T, err)
		move, err = reconfig.NewMove(cfg.Cluster, reconfig.Operators{}, 1, session.Public().(ed25519.PublicKey),
			func(b []byte) ([]byte, error) { return ed25519.Sign(m.cfg.Key, b), nil }, public, consent)
		return err
	}))
	return move
}

func TestForgetSetsNextIdentityAside(t *testing.T) {
	m := newMachine(t)
	move := m.recoverWithDevice()
	file := m.Bytes(m.path(config.NextKeyFile))
	m.recoverWithDevice()
	must(t, m.with(recoverDir))
	if next, _, err := identity.Next(t.Context(), m.cfg.Dir, m.cfg.Cluster.Replicas[0]); next != nil || err != nil {
		t.Fatalf("the next rotation moves the identity to %x; error %v", next, err)
	}

	// The peers had certified the first move. The error's remedy must work.
	must(t, m.with(func(d *Dir, _ config.Config) error { return d.chain.Begin(move) }))
	aside := m.path(UnusedKeyPrefix + "1")
	if _, err := m.start(); !errors.Is(err, ErrRemoved) || !strings.Contains(err.Error(), aside) {
		t.Fatalf("the start returns %v, want an error that names %s", err, aside)
	}
	must(t, vfs.Rename(aside, m.path(config.NextKeyFile)))
	m.mustStart()

	must(t, m.with(recoverDir))
	if m.mustStart(); !bytes.Equal(m.Bytes(m.path(config.KeyFile)), file) {
		t.Error("a recovery has not installed the certified identity key")
	}
}

// The peers have certified the session key that a second recovery replaces.
func TestForgetAfterUnnoticedRotation(t *testing.T) {
	m := newMachine(t)
	must(t, m.with(func(d *Dir, cfg config.Config) error {
		must(t, recoverDir(d, cfg))
		first, err := rotation(d, cfg)
		must(t, errors.Join(err, recoverDir(d, cfg)))
		return d.chain.Begin(first)
	}))
	if p := m.mustStart(); p.Role != membership.Silent {
		t.Fatalf("the replica uses the key from before the recovery: %+v", p)
	}
	must(t, m.with(certify))
	if p := m.mustStart(); p.Role != membership.Signs {
		t.Errorf("the replica does not return after another rotation: %+v", p)
	}
}

// Release 1.10.0 writes this file at a survivor, and later releases must read it.
func TestStoredSurvivor(t *testing.T) {
	m := newMachine(t)
	forced := m.cfg
	forced.Cluster.Epoch = 5
	stored := fmt.Sprintf(`{"why":"a test","since":"2027-01-01T00:00:00Z","session":"%064d","born":1,"survivor":true,`+
		`"offered":"%x"}`, 0, forced.Cluster.Digest())
	must(t, vfs.WriteFile(m.path("renewal.json"), []byte(stored), 0o600))
	must(t, m.with(func(d *Dir, _ config.Config) error {
		for _, want := range []membership.Loss{{Survivor: true}, {Epoch: 4}} {
			l, err := d.Loss()
			must(t, err)
			if l.extent() != want || l.RetiresKey() {
				t.Errorf("the loss is %+v, want %+v", l, want)
			}
			must(t, d.LimitLoss(forced))
		}
		return nil
	}))
}
