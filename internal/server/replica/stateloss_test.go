package replica

import (
	"crypto/ed25519"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/dirlock"
)

// TestCopyThatNeedsAKeyStaysOne: a folder is put back from a copy that was made while its replica waited for a new key.
// In a later epoch the replica may go on without one. It may have signed something there before, so the others have to
// be asked about a copy.
func TestCopyThatNeedsAKeyStaysOne(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		why   stateLoss
		stays bool
	}{
		{stateLoss{Why: "its log was lost", Log: true, Epoch: 3}, true},
		{stateLoss{Why: "others have heard more of it", Epoch: 3}, true},
		{stateLoss{Why: "its key may be known"}, false}, // it gets a new key in any epoch
	} {
		folder, dir := copyOfFolder(t)
		cfg := config.Config{Dir: dir}
		cfg.Cluster.Epoch = 3
		if err := rekeyAgain(cfg, folder, test.why); err != nil {
			t.Fatal(err)
		}
		if folder.Copied() != test.stays {
			t.Errorf("%s: it is a copy still: %t", test.why.Why, folder.Copied())
		}
		f, err := readStateLoss(dir)
		if err != nil || f.Epoch != test.why.Epoch {
			t.Fatalf("%+v: %v", f, err)
		}
		if key, err := f.key(dir); err != nil || len(key) != ed25519.PrivateKeySize {
			t.Errorf("%s: it has no new key: %v", test.why.Why, err)
		}
	}
}

// copyOfFolder is the locked folder of a durable replica, put back from a copy.
func copyOfFolder(t *testing.T) (*dirlock.Folder, string) {
	t.Helper()
	dir := t.TempDir()
	f, err := dirlock.LockDurable(dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Mark(dirlock.Info{Replica: 1, Started: time.Now(), Durable: true, Epoch: 3}); err != nil {
		t.Fatal(err)
	}
	if err := f.Release(); err != nil {
		t.Fatal(err)
	}
	path, info := filepath.Join(dir, dirlock.MarkerFile), dirlock.Info{}
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, &info)
	}
	if err != nil {
		t.Fatal(err)
	}
	if info.Born == 0 {
		t.Skip("this file system does not say when a file was made")
	}
	info.Born-- // the file that was copied is older
	if text, err = json.Marshal(info); err == nil {
		err = os.WriteFile(path, text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	if f, err = dirlock.LockDurable(dir); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Release() })
	if !f.Copied() {
		t.Fatal("it is not known that the folder is a copy")
	}
	return f, dir
}
