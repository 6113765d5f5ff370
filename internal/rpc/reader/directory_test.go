package reader

import (
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sys/vfs"
)

var discard = slog.New(slog.DiscardHandler)

// TestAbandonedDirectories checks that the directories of dead followers are removed, and no others.
func TestAbandonedDirectories(t *testing.T) {
	parent := t.TempDir()
	o := &FollowerOptions{Dir: parent, Options: Options{Log: discard}}
	current := func(dead bool) string {
		d, err := openDirectory(o)
		if err != nil {
			t.Fatal(err)
		}
		if t.Cleanup(func() { _ = d.close() }); dead {
			_ = d.lock.Release()
		}
		return d.path
	}
	unlocked := func(name string, files ...string) string {
		dir := filepath.Join(parent, name)
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		for _, name := range files {
			if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		return dir
	}
	stays := map[string]bool{
		current(false): true,
		current(true):  false,
		unlocked("prime-follower-1", "1.part", "1.have", "0.ckpt"): true,
		unlocked("prime-follower-3"):                               true, // has no checkpoint yet
		unlocked("prime-follower-4", "lock"):                       true, // is about to take its lock
		unlocked("prime-follower-notes", "0.ckpt"):                 true,
	}
	removeAbandoned(parent, discard)
	for dir, want := range stays {
		if _, err := os.Stat(dir); (err == nil) != want {
			t.Errorf("%s: %v, but it should exist: %v", dir, err, want)
		}
	}
}

// TestJournalIsBounded checks that the journal stops at its limit, and continues after a stable checkpoint.
func TestJournalIsBounded(t *testing.T) {
	dir := t.TempDir()
	j, err := openJournal(dir, 2*journalFileBytes, discard)
	if err != nil {
		t.Fatal(err)
	}
	defer j.close()
	payload := make([]byte, journalFileBytes)
	add := func(ordinal uint64) { j.append([]app.Record{{Ordinal: ordinal, Index: 1, Total: 1, Payload: payload}}) }
	for ordinal := range uint64(4) {
		add(ordinal + 1)
	}
	if files, _ := os.ReadDir(dir); len(files) != 2 || len(j.read(2)) != 1 || j.read(3) != nil {
		t.Fatalf("the journal has %v", files)
	}
	j.trim(4)
	if add(5); j.read(1) != nil || len(j.read(5)) != 1 {
		t.Errorf("after a checkpoint, the journal has %v", j.files)
	}
}

func TestErrorsKeepTheSavedCopy(t *testing.T) {
	const saved = "/m/follower/records/00000000000000000001"
	m := memfs.New(filepath.Dir(saved))
	defer vfs.Mount("/m", m)()
	if err := vfs.WriteFile(saved, []byte("records"), 0o600); err != nil {
		t.Fatal(err)
	}
	twice := func(m *memfs.FS) error { // the next listing fails, too
		m.SetHook(func(op memfs.Op) error {
			if op.Kind != vfs.KindList {
				return nil
			}
			m.SetHook(nil)
			return syscall.EMFILE
		})
		return syscall.EIO
	}
	m.FailEach("/m", twice, func() error {
		d, err := openDirectory(&FollowerOptions{DataDir: "/m", Options: Options{Log: discard}})
		if err != nil {
			return err
		}
		return d.close()
	}, func(m *memfs.FS, op memfs.Op, err error) {
		if m.Bytes(saved) == nil || len(m.OpenFiles()) > 0 {
			t.Errorf("EIO at %+v: files %v, open %v, error %v", op, m.Files(), m.OpenFiles(), err)
		}
	})
}
