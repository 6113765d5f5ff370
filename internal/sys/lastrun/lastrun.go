// Package lastrun keeps, in a replica's folder, how the replica ended that ran there last: `prime status` shows it when
// nobody answers any more.
package lastrun

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/primebft/prime/internal/sys/figures"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// File, in a replica's folder, says how the last run ended.
const File = "last-run.json"

// room is the size of the file. All of it is written when the replica starts, so that a full disk has room for the end.
const room = 4096

// Run is what is known of the last run of a replica.
type Run struct {
	Version string    `json:"version,omitempty"` // of the program
	Started time.Time `json:"started"`           // or refused to
	Ended   time.Time `json:"ended,omitzero"`    // zero: it runs, or had no time to say anything
	Error   string    `json:"error,omitempty"`   // why it ended; empty: it was told to

	Failure *Failure `json:"failure,omitempty"` // of this run or an earlier one
}

// Keeper writes down how a run ends. On nil it does nothing.
type Keeper struct {
	file vfs.File
	run  Run
}

// Refused notes why a replica did not even start, in a folder in which none runs.
func Refused(dir, version string, why error) error {
	k, err := Begin(dir, version)
	if err != nil {
		return err
	}
	return k.End(why)
}

// Begin notes that a replica starts in its folder, which the caller has locked.
func Begin(dir, version string) (*Keeper, error) {
	k := &Keeper{run: Run{Version: version, Started: time.Now().UTC(), Failure: inherit(dir)}}
	var err error
	if k.file, err = vfs.OpenWith(filepath.Join(dir, File), os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return nil, err
	}
	if err = errors.Join(k.write(), fsutil.SyncFolder(dir)); err != nil {
		return nil, errors.Join(err, k.file.Close())
	}
	return k, nil
}

// End notes how the replica ends; nil: it was told to. The folder may be another process's already, which has begun a
// run of its own: that one counts.
func (k *Keeper) End(why error) error {
	if k == nil {
		return nil
	}
	if now, err := read(k.file); err == nil && !now.Started.Equal(k.run.Started) {
		return k.file.Close()
	}
	k.run.Ended = time.Now().UTC()
	if why != nil {
		k.run.Error = why.Error()
	}
	return errors.Join(k.write(), k.file.Close())
}

// write writes over what the file has. A text that is too long loses its end.
func (k *Keeper) write() error {
	for {
		text, err := json.Marshal(k.run)
		if err != nil {
			return err
		}
		if free := room - len(text) - 1; free >= 0 {
			text = append(append(text, bytes.Repeat([]byte{' '}, free)...), '\n')
			if _, err = k.file.WriteAt(text, 0); err != nil {
				return err
			}
			return k.file.Sync()
		}
		k.run.Error = strings.ToValidUTF8(k.run.Error[:len(k.run.Error)*3/4], "")
	}
}

// Read returns what a replica's folder says of the last run there. The error is fs.ErrNotExist where there was none,
// or one of an earlier release.
func Read(dir string) (Run, error) {
	path := filepath.Join(dir, File)
	f, err := vfs.Open(path)
	if err != nil {
		return Run{}, err
	}
	defer func() { _ = f.Close() }()
	r, err := read(f)
	if err != nil {
		return Run{}, fmt.Errorf("cannot read %s: %w", path, err)
	}
	if r.Ended.IsZero() {
		r.Error, err = crash(dir)
	}
	return r, err
}

func read(f vfs.File) (r Run, err error) {
	text, err := vfs.ReadAll(io.NewSectionReader(f, 0, room), room)
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	return r, err
}

// Text says in one line, fit for a terminal, how a run ended that is over.
func (r Run) Text() string {
	at := func(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") }
	switch {
	case r.Ended.IsZero() && strings.HasPrefix(r.Error, "SIGABRT"):
		return fmt.Sprintf("the replica started at %s, hung, and was terminated by SIGABRT, probably from a service "+
			"manager's watchdog", at(r.Started))
	case r.Ended.IsZero() && r.Error != "":
		return fmt.Sprintf("the replica started at %s, and crashed: %s", at(r.Started), figures.Printable(r.Error))
	case r.Ended.IsZero():
		return fmt.Sprintf("the replica started at %s, and stopped without recording why: it was killed, or the machine "+
			"ran out of memory or lost power", at(r.Started))
	case r.Error == "":
		return fmt.Sprintf("the replica was shut down on request at %s", at(r.Ended))
	}
	return fmt.Sprintf("the replica stopped at %s: %s", at(r.Ended), figures.Printable(r.Error))
}

// CrashFile, in a replica's folder, has what the program printed when it found itself wrong, or hung and was ended:
// what each goroutine did.
const CrashFile = "crash.txt"

// FormerCrashFile keeps the previous CrashFile for diagnosis.
const FormerCrashFile = "crash.former.txt"

// OpenCrashFile returns the file in a folder that is to have a crash, for debug.SetCrashOutput.
func OpenCrashFile(dir string) (*os.File, error) {
	path := filepath.Join(dir, CrashFile)
	info, err := vfs.Stat(path)
	if err == nil && info.Size() > 0 {
		err = vfs.Rename(path, filepath.Join(dir, FormerCrashFile))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	f, err := vfs.OpenWith(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	var native *os.File // the runtime writes to a descriptor
	err = vfs.Control(f, vfs.KindOpen, func(raw vfs.File) error {
		if native, _ = raw.(*os.File); native == nil {
			return errors.ErrUnsupported
		}
		return nil
	})
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return native, nil
}

// crash is the first line of what a crash left; empty: there was none.
func crash(dir string) (string, error) {
	f, err := vfs.Open(filepath.Join(dir, CrashFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }()
	text, err := vfs.ReadAll(io.LimitReader(f, room/4), room)
	first, _, _ := strings.Cut(string(text), "\n")
	return strings.ToValidUTF8(first, ""), err
}
