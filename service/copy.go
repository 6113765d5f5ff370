package service

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/textfile"
	"github.com/primebft/prime/internal/sys/vfs"
)

// markerFile marks a directory as that of follow. It is created together with the directory, and never changes.
const (
	markerFile   = "copy.json"
	markerFormat = 1
)

// marker is the content of markerFile. It is stored data.
type marker struct {
	Format   int    `json:"format"`
	File     string `json:"file"`     // see mainFile
	Database string `json:"database"` // see identify
}

// identify returns a value that changes if the program opens another database, as with a flag of its own, but not if
// the directory is moved. It is a hash, because a database's name can contain a password.
func identify(o *opened, dir string) string {
	var name string
	if s, ok := o.db.(fmt.Stringer); ok {
		name = strings.ReplaceAll(s.String(), dir, "")
	}
	return fmt.Sprintf("%x", sha256.Sum256([]byte(name)))
}

// copyDir is the locked directory of follow.
type copyDir struct {
	path    string // absolute
	shown   string // as the user has named it
	lock    *dirlock.Folder
	marker  marker
	created []string // the database's files, as long as a failure of this run should remove them
}

// openCopyDir opens a directory that follow has created, or creates one with an empty database. It writes nothing into
// any other.
func openCopyDir(dir string, open func(dir string) (*opened, error)) (d *copyDir, err error) {
	d = &copyDir{shown: dir}
	d.path, err = outsideReplicas(dir)
	if err != nil {
		return nil, err
	}
	err = d.readMarker()
	if errors.Is(err, fs.ErrNotExist) {
		err = createDir(d.path, dir, func(staging string) error { return d.fill(staging, open) })
	}
	if err != nil {
		return nil, err
	}
	d.lock, err = dirlock.Lock(d.path)
	return d, err
}

func (d *copyDir) fill(staging string, open func(dir string) (*opened, error)) error {
	o, err := open(staging)
	if err != nil {
		return err
	}
	d.created, err = o.checkNew(staging)
	d.marker = marker{markerFormat, mainFile(d.created), identify(o, staging)}
	if err = errors.Join(err, o.close()); err != nil {
		return err
	}
	text, err := json.Marshal(d.marker)
	if err != nil {
		return err
	}
	return fsutil.WriteNew(filepath.Join(staging, markerFile), append(text, '\n'), 0o600)
}

func (d *copyDir) readMarker() error {
	text, err := vfs.ReadFile(filepath.Join(d.path, markerFile))
	if err != nil {
		return err
	}
	if textfile.JSON(text, &d.marker) != nil || d.marker.Format != markerFormat || !filepath.IsLocal(d.marker.File) {
		return invalid("-dir: %s is damaged, or was written by another program or a newer version; choose a new or "+
			"empty directory", filepath.Join(d.shown, markerFile))
	}
	if _, err := vfs.Readlink(filepath.Join(d.path, d.marker.File)); err == nil && d.marker.File != "." {
		return invalid("-dir: %s has been replaced by a link; remove it, or choose a new directory", d.database())
	}
	return nil
}

// check refuses a database that was not created with the directory.
func (d *copyDir) check(o *opened) error {
	if identify(o, d.path) != d.marker.Database {
		return invalid("the program opens another database (%v) than %s; pass the program's flags of the first run, or "+
			"choose a new directory", o.app, d.database())
	}
	return nil
}

// database returns the path of the copy for messages.
func (d *copyDir) database() string { return filepath.Join(d.shown, d.marker.File) }

// removeCreated removes a closed database if this run has created it. The main file goes last, so that no other one
// outlasts it.
func (d *copyDir) removeCreated() error {
	for _, name := range slices.Backward(d.created) {
		if err := vfs.RemoveAll(filepath.Join(d.path, name)); err != nil {
			return err
		}
	}
	return nil
}
