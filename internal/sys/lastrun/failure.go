package lastrun

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/primebft/prime/internal/sys/figures"
	"github.com/primebft/prime/internal/sys/vfs"
)

const (
	// maxCause bounds Failure.Cause, so that the file has room for it however it is escaped.
	maxCause = 480
	// MaxProbation bounds Failure.Probation.
	MaxProbation = 45 * time.Second
)

// Failure is an abnormal end of a run. Each later run inherits it, until one has got past the point of the failure.
type Failure struct {
	// Cause is empty after a single run that was killed, which usually has no cause in the replica.
	Cause string `json:"cause,omitempty"`
	// Epoch and Ordinal are how far the replica had executed; zero if the run could not record that.
	Epoch   uint32 `json:"epoch,omitempty"`
	Ordinal uint64 `json:"ordinal,omitempty"`
	// Probation is how long a run must last, if an earlier one has passed the ordinal and failed again.
	Probation time.Duration `json:"probation_ns,omitempty"`
}

// bounded returns a copy that is within the limits, and fit for a terminal.
func (f Failure) bounded() *Failure {
	line, _, _ := strings.Cut(f.Cause, "\n")
	line = figures.Printable(line)
	f.Cause = strings.ToValidUTF8(line[:min(len(line), maxCause)], "")
	f.Probation = min(f.Probation, MaxProbation)
	return &f
}

// inherit returns the failure that the last run in a directory leaves to the next one; nil if there is none.
func inherit(dir string) *Failure {
	last, err := Read(dir)
	switch {
	case err != nil || last.Failure == nil && !last.Ended.IsZero():
		return nil
	case !last.Ended.IsZero():
		return last.Failure.bounded()
	}
	var f Failure
	if last.Failure != nil {
		f = *last.Failure
	}
	switch {
	case last.Error != "": // its text may quote a payload
		f.Cause = "the process crashed or hung; see " + FormerCrashFile + " in the data directory"
	case last.Failure != nil && f.Cause == "":
		f.Cause = "the process has ended repeatedly without recording why; check whether it exits in the application, " +
			"or runs out of memory"
	}
	return f.bounded()
}

// Failure returns the failure that this run has inherited; nil if there is none.
func (k *Keeper) Failure() *Failure {
	if k == nil {
		return nil
	}
	return k.run.Failure
}

// Age returns how long the run has lasted.
func (k *Keeper) Age() time.Duration {
	if k == nil {
		return 0
	}
	return time.Since(k.run.Started)
}

// Recovered records that the replica has got past its inherited failure.
func (k *Keeper) Recovered() error {
	if k == nil {
		return nil
	}
	k.run.Failure = nil
	return k.write()
}

// Fail sets the failure that End records.
func (k *Keeper) Fail(f Failure) {
	if k != nil {
		k.run.Failure = f.bounded()
	}
}

// Supervise shows that this process restarts the replica of a directory by itself, until release is called. It locks
// File, which also works on a full or read-only disk.
func Supervise(dir string) (release func(), err error) {
	f, err := vfs.OpenWith(filepath.Join(dir, File), os.O_RDWR, 0) // NFS locks only a file that is open for writing
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		f, err = vfs.Open(filepath.Join(dir, File))
	}
	if err != nil {
		return nil, err
	}
	for range 5 { // IsSupervised holds the lock for a moment
		err = vfs.TryLock(f)
		if !errors.Is(err, syscall.EWOULDBLOCK) {
			break
		}
		time.Sleep(10 * time.Millisecond)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return func() { _ = vfs.CloseLocked(f) }, nil
}

// IsSupervised reports whether a running process has called Supervise for a directory.
func IsSupervised(dir string) bool {
	release, err := Supervise(dir)
	if err == nil {
		release()
	}
	return errors.Is(err, syscall.EWOULDBLOCK)
}
