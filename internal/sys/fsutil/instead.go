package fsutil

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"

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
	if other, ok := Instead(path); ok {
		return vfs.Open(other)
	}
	return vfs.Open(path)
}

// Read returns the text of a file, or of the one that stands in for it.
func Read(path string) ([]byte, error) {
	f, err := Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	return io.ReadAll(f)
}

// Instead returns the file that stands in for another one; false if none does.
func Instead(path string) (other string, ok bool) {
	if filepath.Ext(path) != settings {
		return "", false
	}
	other, err := nameInstead(path)
	if err != nil {
		return "", false
	}
	_, err = vfs.Stat(other)
	return other, err == nil
}

// nameInstead is the name of a file that stands in for another one, as that is now.
func nameInstead(path string) (string, error) {
	f, err := vfs.Open(path)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return "", errors.Join(err, fs.ErrInvalid)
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
		other, none := nameInstead(path)
		if none != nil || vfs.Rename(from, other) != nil {
			return err
		}
		kept = filepath.Base(other)
	}
	entries, _ := vfs.ReadDir(filepath.Dir(path)) // what stays there counts for nothing
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), filepath.Base(path)+insteadOf) && e.Name() != kept {
			_ = vfs.Remove(filepath.Join(filepath.Dir(path), e.Name()))
		}
	}
	return nil
}
