package succession

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/outcomecheck"
	"github.com/primebft/prime/internal/sys/vfs"
)

// A simulated device is named testdevice:NAME?OPTIONS, and derives its key from the name. Replicas reach it like any
// token, through a helper program, which is this test binary.
const deviceScheme = "testdevice"

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) != "prime-"+deviceScheme {
		os.Exit(m.Run())
	}
	if err := signAsDevice(os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func deviceKey(at string) (*ecdsa.PrivateKey, error) {
	name, _, _ := strings.Cut(at, "?")
	secret := sha256.Sum256([]byte(name))
	return ecdsa.ParseRawPrivateKey(elliptic.P256(), secret[:])
}

func signAsDevice(at string) error {
	key, err := deviceKey(at)
	if err != nil {
		return err
	}
	digest := sha256.New()
	if _, err := io.Copy(digest, os.Stdin); err != nil {
		return err
	}
	signature, err := ecdsa.SignASN1(rand.Reader, key, digest.Sum(nil))
	if err == nil {
		_, err = os.Stdout.Write(signature)
	}
	return err
}

func installDeviceHelper(t *testing.T) {
	dir := t.TempDir()
	self, err := os.Executable()
	if err == nil {
		err = os.Symlink(self, filepath.Join(dir, "prime-"+deviceScheme))
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	t.Setenv("GORACE", "atexit_sleep_ms=0")
}

// newDevice returns the device of a new machine; nil if identity keys are in files.
func (d *deployment) newDevice() *config.Device {
	if !d.devices {
		return nil
	}
	return d.makeDevice()
}

func (d *deployment) makeDevice() *config.Device {
	at := deviceScheme + ":" + d.newPath("device")
	key, err := deviceKey(at)
	d.must(err)
	public, err := config.DevicePublic(&key.PublicKey)
	d.must(err)
	return &config.Device{At: at, Public: public}
}

// listDevices creates the devices of a new cluster, if it has any.
func (d *deployment) listDevices(c *config.Cluster) (devices []*config.Device) {
	for i := range c.Replicas {
		device := d.newDevice()
		if device != nil {
			c.Replicas[i].DeviceKey, devices = device.Public, append(devices, device)
		}
	}
	return devices
}

// installDevice leaves a new directory as prime keygen --device does.
func (d *deployment) installDevice(dir string, device *config.Device) {
	path := filepath.Join(dir, config.KeyFile)
	d.must(vfs.Rename(path, filepath.Join(dir, config.FirstKeyFile)))
	d.must(config.WriteDevice(path, *device, "a replica"))
}

// counterDatabase is checkedCounter as an app.Database. It outlives its replica's process.
type counterDatabase struct {
	position []byte
	count    uint64
	trigger  bool // like a trigger in SQL, it survives Clear; it falsifies the answers to queries
	outcomes *outcomecheck.Checker
}

func (db *counterDatabase) encode() []byte { return binary.BigEndian.AppendUint64(nil, db.count) }

func (db *counterDatabase) Position() ([]byte, error)       { return db.position, nil }
func (db *counterDatabase) Snapshot() (app.Snapshot, error) { return app.Bytes(db.encode()), nil }
func (db *counterDatabase) Clear() error                    { db.count = 0; return nil }

func (db *counterDatabase) Restore(from io.Reader) error {
	state, err := io.ReadAll(from)
	if err == nil {
		_, err = binary.Decode(state, binary.BigEndian, &db.count)
	}
	return err
}

func (db *counterDatabase) Query(payload []byte) ([]byte, bool) {
	if db.trigger {
		return make([]byte, 8), string(payload) == countQuery
	}
	return db.encode(), string(payload) == countQuery
}

func (db *counterDatabase) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	db.position = slices.Clone(position)
	return app.Func(func(r app.Record) []byte {
		if string(r.Payload) != countQuery {
			db.count++
			db.outcomes.Execute(r, db.encode())
		}
		return db.encode()
	}).Deliver(batch), nil
}
