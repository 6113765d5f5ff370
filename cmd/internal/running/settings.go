package running

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/shell"
)

// settingsFlag is for machines that mount a replica's settings and keys read-only, apart from where it may write.
type settingsFlag struct {
	Settings string `placeholder:"DIR" help:"Read-only directory that supplies the settings and keys missing from --dir."`
}

// link gives the replica's folder links to the settings and keys that it lacks. What the replica replaces later, as
// when its cluster changes, takes the place of the link.
func (f settingsFlag) link(dir string) error {
	if f.Settings == "" {
		return nil
	}
	from, err := filepath.Abs(f.Settings)
	var files []fs.DirEntry
	if err == nil {
		files, err = os.ReadDir(from)
	}
	if err != nil {
		return &config.Problem{File: f.Settings, What: "cannot be read: " + fsutil.Reason(err),
			Remedy: "correct --settings"}
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for _, file := range files {
		if kind := filepath.Ext(file.Name()); kind != ".toml" && kind != ".key" {
			continue
		}
		link := filepath.Join(dir, file.Name())
		if _, err := os.Stat(link); !errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := os.Remove(link); err != nil && !errors.Is(err, fs.ErrNotExist) { // it led to where the settings were
			return err
		}
		if err := os.Symlink(filepath.Join(from, file.Name()), link); err != nil {
			return err
		}
	}
	return nil
}

// lost refuses a folder that has nothing but links, where it cannot be told whether its disk is missing: a replica that
// has run would sign anew what it signed before. Clusters of release 1 cannot tell a replica, and one that is alone has
// nobody to ask.
func (f settingsFlag) lost(cfg config.Config) error {
	_, err := os.Lstat(filepath.Join(cfg.Dir, dirlock.MarkerFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	told := feature.StateLossCheck.In(cfg.Cluster.Rules) && len(cfg.Cluster.Replicas) > 1
	if f.Settings == "" || told || cfg.New() || err == nil {
		return nil
	}
	// No fault of the configuration: service managers start the replica again, and the disk may come.
	return fmt.Errorf("%s: cannot determine whether this replica has run before, from its directory or from other "+
		"replicas; if it has run, mount its data disk; if it is new, run: %s", cfg.Dir,
		shell.Command("touch", shell.Name(filepath.Join(cfg.Dir, config.NewFile))))
}

// RestoreKeyModes undoes what Kubernetes' fsGroup does to the private keys in a directory, and logs that. Call it
// before the keys are read.
func RestoreKeyModes(dir string, log *slog.Logger) {
	for _, file := range fsutil.RestoreKeyModes(dir) {
		log.Warn("restored mode 0600 of a private key that its group could read and write", "file", file)
	}
}
