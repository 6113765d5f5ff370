package datadir

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/internal/sys/health"
)

// TestLogStaysOnItsDisk: logs of later epochs are where a link in the place of the first one leads. That link stays
// when earlier logs are removed, and a disk that is missing is named.
func TestLogStaysOnItsDisk(t *testing.T) {
	t.Parallel()
	dir, disk := t.TempDir(), t.TempDir()
	lacks := health.New(slog.New(slog.DiscardHandler))
	d := open(t, dir)
	if err := os.Symlink(disk, filepath.Join(dir, LogDir)); err != nil {
		t.Fatal(err)
	}
	const segment = "00000000000000000001.log"
	for epoch := uint32(1); epoch <= 3; epoch++ {
		folder := logName(epoch)
		if err := d.PlaceLog(epoch, lacks); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, folder, segment), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if epoch == 1 {
			continue
		}
		if _, err := os.Stat(filepath.Join(disk, folder, segment)); err != nil {
			t.Errorf("epoch %d: %v", epoch, err)
		}
		if err := d.RemoveLogsBefore(epoch); err != nil {
			t.Fatal(err)
		}
	}
	left, err := filepath.Glob(filepath.Join(disk, "*"))
	if err != nil || len(left) != 1 || filepath.Base(left[0]) != "journal-3" {
		t.Errorf("on the disk of the log: %v, %v", left, err)
	}
	if err := os.Rename(disk, disk+".gone"); err != nil {
		t.Fatal(err)
	}
	if err := d.PlaceLog(3, lacks); err == nil {
		t.Error("nobody says that the disk is missing")
	}
	if err := d.PlaceLog(4, lacks); err != nil || len(lacks.All()) != 1 || lacks.All()[0].Name != health.Journal {
		t.Errorf("a new log without the disk: %v, %v", err, lacks.All())
	}
}

// TestRunningLogStays: a folder whose log was on a disk of its own is copied, or a folder takes the place of that disk.
// The running log is inside of the first one's folder then, which looks like any other, and stays.
func TestRunningLogStays(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	inside, link := filepath.Join(dir, LogDir, "journal-3"), filepath.Join(dir, "journal-3")
	for _, err := range []error{os.MkdirAll(inside, 0o700), os.Symlink(filepath.Join(LogDir, "journal-3"), link),
		os.WriteFile(filepath.Join(link, "00000000000000000001.log"), nil, 0o600)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	d := open(t, dir)
	must(t, d.RemoveLogsBefore(3))
	if _, err := os.Stat(filepath.Join(link, "00000000000000000001.log")); err != nil {
		t.Errorf("the running log is gone: %v", err)
	}
}
