package running

import (
	"errors"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/primebft/prime/internal/running/invocation"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/storage/file"
)

// A replica whose log cannot be written stops rather than forget what it signs. If that is because of something that
// passes, such as a full disk, the process waits for the end of it, and starts the replica again.

// passing are the faults of the machine that end without anybody touching the replica.
var passing = []error{syscall.ENOSPC, syscall.EDQUOT, syscall.EROFS, syscall.EACCES, syscall.EPERM, syscall.EMFILE,
	syscall.ENFILE, syscall.ESTALE}

// workError is the error of Application.Work. It says nothing about the data directory, whatever it wraps.
type workError struct{ error }

func (e workError) Unwrap() error { return e.error }

// lasts reports whether the replica has ended for good: it was told to, or starting it again would not help. Whoever
// starts a replica that cannot run wants to hear that at once.
func (c *runner) lasts(err error) bool {
	if _, work := errors.AsType[workError](err); work || err == nil || !c.runs || c.program.NoWait {
		return true
	}
	return !slices.ContainsFunc(passing, func(p error) bool { return errors.Is(err, p) })
}

const (
	// probeBytes is how much room a replica needs to start: a part of its log, a copy of the last one, and something to
	// go on with.
	probeBytes = 64 << 20
	// probeEvery is how often it is looked for.
	probeEvery = 2 * time.Second
)

// awaitMachine waits until the replica's folder takes files again, or the process is told to stop.
func (c *runner) awaitMachine(on *invocation.Invocation) {
	defer NewSupervisor(on.Log).Inform(func() string { return "waiting until " + c.Dir + " is writable again" })()
	again := time.NewTicker(probeEvery)
	defer again.Stop()
	for {
		select {
		case <-again.C:
		case <-on.Context.Done():
			return
		}
		if probe(c.Dir) == nil {
			return
		}
	}
}

// probe finds whether a replica's folder takes files, and that of its log, which may be on a disk of its own.
func probe(dir string) error {
	for _, dir := range []string{dir, filepath.Join(dir, node.LogFolder)} {
		if _, err := vfs.Stat(dir); err != nil {
			continue
		}
		room := filepath.Join(dir, "room.tmp") // a folder, which no log takes for a part of it
		if err := errors.Join(vfs.RemoveAll(room), vfs.Mkdir(room, 0o700)); err != nil {
			return err
		}
		f, err := file.System{}.Create(filepath.Join(room, "all"))
		if err == nil {
			err = errors.Join(f.(file.LargeFile).Allocate(probeBytes), f.Close())
		}
		if err = errors.Join(err, vfs.RemoveAll(room)); err != nil {
			return err
		}
	}
	return nil
}
