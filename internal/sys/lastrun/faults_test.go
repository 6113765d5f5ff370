package lastrun_test

import (
	"errors"
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sys/lastrun"
	"github.com/primebft/prime/internal/sys/vfs"
)

// TestErrorHidesNoCrash checks that a start survives a power loss, and that an I/O error is not reported as a kill.
func TestErrorHidesNoCrash(t *testing.T) {
	m := memfs.New("/m")
	defer vfs.Mount("/m", m)()
	_, err := lastrun.Begin("/m", "v")
	m.PowerLoss(nil)
	m.Restart()
	if err = errors.Join(err, vfs.WriteFile("/m/"+lastrun.CrashFile, []byte("panic\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	var run lastrun.Run
	m.FailEach("/m", memfs.EIO, func() (err error) {
		run, err = lastrun.Read("/m")
		return err
	}, func(_ *memfs.FS, op memfs.Op, err error) {
		if !errors.Is(err, syscall.EIO) && run.Error != "panic" {
			t.Errorf("EIO at %+v: %+v, %v", op, run, err)
		}
	})
}
