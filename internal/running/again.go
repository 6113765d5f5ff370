package running

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/running/invocation"
	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/internal/sys/lastrun"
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

// awaitMachine waits until the data directory is writable again, or the process is told to stop. failure is why the
// replica has stopped.
func (c *runner) awaitMachine(on *invocation.Invocation, failure error) {
	cause, _, _ := strings.Cut(fsutil.DescribeFull(failure, c.Dir), "\n")
	on.Log.Warn("replica stopped; it restarts when its data directory is writable again", "why", cause)
	why := fmt.Sprintf("the replica has stopped, and restarts when %s is writable and has %d MiB of free space: %s",
		c.Dir, probeBytes>>20, cause)
	c.observed.pause(node.StateWaiting, monitor.Unhealthy, why)
	if c.release == nil {
		var err error
		if c.release, err = lastrun.Supervise(c.Dir); err != nil {
			on.Log.Warn("cannot show the wait to prime status", "error", err)
		}
	}
	defer NewSupervisor(on.Log).Inform(func() string { return "waiting; unhealthy: " + why })()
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

// awaitRecovery reports whether a replica gets past the failure of its previous run before it stops, or ctx ends.
// It does not wait for a separate application to connect, because a script may start that after the line "ready".
func awaitRecovery(ctx context.Context, r *prime.Replica) bool {
	for {
		s := r.Status()
		failed := slices.ContainsFunc(s.Troubles, func(t prime.Trouble) bool { return t.Name == health.Restart })
		if !failed || s.Work.Detached {
			return true
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-r.Done():
			return false
		case <-ctx.Done():
			return false
		}
	}
}
