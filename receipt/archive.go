package receipt

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/sys/vfs"
)

// The limits of an untrusted directory. Links and sparse files can make it much larger than the archive it came from.
const (
	maxArchiveBytes = 512 << 20
	maxArchiveFiles = 1 << 16
)

// checkArchive refuses a directory in which readChanges could block or read without limit. It opens no file.
func checkArchive(dir string) error {
	epochs := filepath.Dir(filepath.Join(dir, succession.File))
	var total int64
	for _, in := range []struct{ dir, prefix string }{{epochs, ""}, {dir, config.ClusterFile}} {
		entries, err := vfs.ReadDir(in.dir)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return err
		case len(entries) > maxArchiveFiles:
			return fmt.Errorf("%s has more than %d files", in.dir, maxArchiveFiles)
		}
		for _, e := range entries {
			if !strings.HasPrefix(e.Name(), in.prefix) {
				continue
			}
			size, err := regularSize(in.dir, e)
			if err != nil {
				return err
			}
			if size > maxArchiveBytes-total {
				return fmt.Errorf("%s has more than %d MiB", in.dir, maxArchiveBytes>>20)
			}
			total += size
		}
	}
	return nil
}

// regularSize returns how much reading an entry can yield. It allows links, which mounted volumes use, except to files
// of size 0: those in /proc appear regular and empty, but can block.
func regularSize(dir string, e fs.DirEntry) (int64, error) {
	path := filepath.Join(dir, e.Name())
	info, err := vfs.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist): // a running replica has just removed it
		return 0, nil
	case err != nil || info.IsDir():
		return 0, err
	case !info.Mode().IsRegular() || info.Size() == 0 && !e.Type().IsRegular():
		return 0, fmt.Errorf("%q is not a regular file", path)
	}
	return info.Size(), nil
}
