package running

import (
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// link gives the replica's folder links to the settings and keys that it lacks. What the replica replaces later, as
// when its cluster changes, takes the place of the link.
func (f Flags) link(dir string) error {
	if f.Settings == "" {
		return nil
	}
	supplied, err := Supplied(f.Settings, dir)
	if err != nil {
		return err
	}
	if err := vfs.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for _, file := range supplied {
		link := filepath.Join(dir, filepath.Base(file))
		if err := vfs.Remove(link); err != nil && !errors.Is(err, fs.ErrNotExist) { // it led to where the settings were
			return err
		}
		if err := vfs.Symlink(file, link); err != nil {
			return err
		}
	}
	return nil
}

// Supplied returns the absolute paths of the files that a start takes from --settings, because dir lacks them.
func Supplied(settings, dir string) (supplied []string, err error) {
	from, err := filepath.Abs(settings)
	var files []fs.DirEntry
	if err == nil {
		files, err = vfs.ReadDir(from)
	}
	if err != nil {
		return nil, &config.Problem{File: settings, What: "cannot be read: " + fsutil.Reason(err),
			Remedy: "correct --settings"}
	}
	for _, file := range files {
		_, err := vfs.Stat(filepath.Join(dir, file.Name()))
		if kind := filepath.Ext(file.Name()); (kind == ".toml" || kind == ".key") && errors.Is(err, fs.ErrNotExist) {
			supplied = append(supplied, filepath.Join(from, file.Name()))
		}
	}
	return supplied, nil
}

// RestoreKeyModes undoes what Kubernetes' fsGroup does to the private keys in a directory, and logs that. Call it
// before the keys are read.
func RestoreKeyModes(dir string, log *slog.Logger) {
	for _, file := range fsutil.RestoreKeyModes(dir) {
		log.Warn("restored mode 0600 of a private key that its group could read and write", "file", file)
	}
}
