package fsutil

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/primebft/prime/internal/sys/vfs"
)

// Containers get their settings as files that are mounted one by one. Such a file cannot be replaced: another one
// beside it stands in for it then. Its name has a digest of the text that it replaces. So it counts only as long as
// nobody has given the mounted file another text: whoever does that means it.

const (
	insteadOf = ".instead-of-"
	// settings is the ending of the files that can have another one instead: whoever reads them uses Open.
	settings = ".toml"
	// mostSettings is the size of the largest of them.
	mostSettings = 8 << 20
)

// Open opens a file to be read, or the one that stands in for it.
func Open(path string) (vfs.File, error) {
	other, err := standIn(path)
	if err != nil {
		return nil, err
	}
	return vfs.Open(cmp.Or(other, path))
}

// Read is ReadUpTo with the general limit, vfs.MaxFile.
func Read(path string) ([]byte, error) { return ReadUpTo(path, vfs.MaxFile) }

// ReadUpTo returns the content of a file, or of its stand-in. Like vfs.ReadAll, it refuses more than limit bytes.
func ReadUpTo(path string, limit int64) ([]byte, error) {
	f, err := Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	return vfs.ReadAll(f, limit)
}

// Instead returns the file that is known to stand in for another one. It is for messages only: readers use Open.
func Instead(path string) (other string, ok bool) {
	other, _ = standIn(path)
	return other, other != ""
}

// standIn returns the file that stands in for another one, or "" if it is certain that none does.
func standIn(path string) (string, error) {
	if filepath.Ext(path) != settings {
		return "", nil
	}
	other, err := nameInstead(path)
	if err == nil {
		_, err = vfs.Stat(other)
	}
	switch {
	case err == nil:
		return other, nil
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, errIrregular), errors.Is(err, syscall.ENAMETOOLONG):
		return "", nil
	}
	return "", err
}

var errIrregular = errors.New("not a regular file")

// nameInstead is the name of a file that stands in for another one, as that is now.
func nameInstead(path string) (string, error) {
	f, err := vfs.Open(path)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return "", cmp.Or(err, errIrregular)
	}
	digest := sha256.New()
	if _, err := io.Copy(digest, io.LimitReader(f, mostSettings)); err != nil {
		return "", err
	}
	return fmt.Sprintf("%s%s%x", path, insteadOf, digest.Sum(nil)[:8]), nil
}

// Move gives a file another name, in place of what has it. Where that cannot be replaced, and is a file with settings,
// the new one stands in for it.
func Move(from, path string) error {
	err := vfs.Rename(from, path)
	if filepath.Ext(path) != settings {
		return err
	}
	kept := ""
	if err != nil {
		if !irreplaceable(err) {
			return err
		}
		other, none := nameInstead(path)
		if none != nil || vfs.Rename(from, other) != nil {
			return err
		}
		kept = filepath.Base(other)
	}
	return removeStandIns(path, kept)
}

// irreplaceable reports whether a rename failed because its target is mounted or protected.
func irreplaceable(err error) bool {
	return errors.Is(err, syscall.EBUSY) || errors.Is(err, syscall.EXDEV) || errors.Is(err, syscall.EROFS) ||
		errors.Is(err, fs.ErrPermission)
}

// removeStandIns removes a file's stand-ins except one. It fails if a stale one may still hide the file's new content.
func removeStandIns(path, kept string) error {
	dir := filepath.Dir(path)
	entries, err := vfs.ReadDir(dir)
	for _, e := range entries {
		if err == nil && strings.HasPrefix(e.Name(), filepath.Base(path)+insteadOf) && e.Name() != kept {
			if err = SyncFolder(dir); err == nil { // the replacement must be durable first
				err = vfs.Remove(filepath.Join(dir, e.Name()))
			}
		}
	}
	if err != nil && kept == "" {
		if other, unknown := standIn(path); other != "" || unknown != nil {
			return err
		}
	}
	return nil
}
