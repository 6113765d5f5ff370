// Package keyarchive saves and restores the files that a replica cannot fetch from its peers: its identity key, its
// key share and its local settings. An archive is a plain tar file.
//
// An archive is untrusted input, because an intruder may have written it or the directory that it was made from. Only
// the operator's cluster.toml and operators.toml decide whose key it has. Verification keeps the keys in memory.
package keyarchive

import (
	"archive/tar"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// names are the only files that are read or written. With the WAL, a session key or config.NewFile, a restored replica
// could contradict its earlier votes.
var names = []string{config.ClusterFile, reconfig.OperatorsFile, config.NodeFile, config.KeyFile, config.NextKeyFile,
	config.ShareFile, topology.FileName}

// Files are the unverified files of one replica.
type Files struct {
	source string // for messages
	text   map[string][]byte
	others bool // the archive has files with unknown names
}

// ReadDir reads a data directory. Its replica may be running.
func ReadDir(dir string) (Files, error) {
	f := Files{source: dir, text: map[string][]byte{}}
	if _, err := config.Load(dir); err != nil {
		return f, err
	}
	for _, name := range names {
		if err := f.Replace(name, filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return f, err
		}
	}
	if _, moving := f.text[config.NextKeyFile]; moving {
		return f, &config.Problem{File: dir, What: "the identity key is being moved to a device",
			Remedy: `start the replica, and repeat the command when it is "running"`}
	}
	return f, nil
}

// Replace takes one of the files from another path.
func (f Files) Replace(name, path string) error {
	text, err := fsutil.Read(path)
	if err == nil {
		f.text[name] = text
	}
	return err
}

// ReplaceNode takes node.toml from another path. It refuses to replace the replica's application by the default one,
// which a file without app.kind selects.
func (f Files) ReplaceNode(path string) error {
	kind := func() string {
		node, _ := config.ParseNode(config.NodeFile, f.text[config.NodeFile]) // Verify reports an invalid file
		return node.App.Kind
	}
	former, unset := kind(), config.LAN().App.Kind
	err := f.Replace(config.NodeFile, path)
	if err != nil || former == "" || former == unset || kind() != unset {
		return err
	}
	return &config.Problem{File: path, Field: "app.kind",
		What:   fmt.Sprintf("the replica would run the default application %q instead of %q", unset, former),
		Remedy: fmt.Sprintf("pass the whole node.toml, with kind = %q under [app]", former)}
}

// Read reads an archive from a file, or from stdin if the name is "-". It ignores all entries except the known names.
// The last entry of a name counts, as after tar -r.
func Read(name string, stdin io.Reader) (f Files, err error) {
	f = Files{source: name, text: map[string][]byte{}}
	var data []byte
	if name == "-" {
		f.source = "standard input"
		data, err = vfs.ReadAll(stdin, vfs.MaxFile)
	} else {
		data, err = vfs.ReadFile(name)
	}
	if err == nil {
		err = f.unpack(data)
	}
	if err != nil {
		return f, &config.Problem{File: f.source, What: "cannot read the key archive: " + fsutil.Reason(err),
			Remedy: "pass the uncompressed tar file that prime archive wrote"}
	}
	return f, nil
}

func (f *Files) unpack(data []byte) error {
	r, left := tar.NewReader(bytes.NewReader(data)), int64(len(data))
	for {
		h, err := r.Next()
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		name := path.Clean(h.Name)
		if !slices.Contains(names, name) {
			f.others = f.others || h.Typeflag != tar.TypeDir
			continue
		}
		if h.Typeflag != tar.TypeReg {
			return fmt.Errorf("its %s is not a regular file", name)
		}
		if f.text[name], err = vfs.ReadAll(r, left); err != nil { // sparse entries can exceed the archive's size
			return fmt.Errorf("%s: %w", name, err)
		}
		left -= int64(len(f.text[name]))
	}
}

// Encode returns the archive as a tar file.
func (a *Archive) Encode() ([]byte, error) {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, name := range a.Names() {
		h := &tar.Header{Name: name, Mode: int64(mode(name)), Size: int64(len(a.text[name])),
			ModTime: time.Now().Truncate(time.Second)}
		if err := w.WriteHeader(h); err != nil {
			return nil, err
		}
		if _, err := w.Write(a.text[name]); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return b.Bytes(), err
}

func mode(name string) fs.FileMode {
	if path.Ext(name) == ".key" {
		return 0o600
	}
	return 0o644
}

var replicaName = regexp.MustCompile(`^r[1-9][0-9]?$`)

// checkName detects a mix-up of archives, after which the rebuilt replica could displace a healthy one. A directory
// keeps its name when its replica is renumbered.
func (a *Archive) checkName(dir string) error {
	name, id := filepath.Base(dir), a.Config.Node.ID
	if !replicaName.MatchString(name) || name == fmt.Sprint("r", id) || name == fmt.Sprint("r", a.savedID) {
		return nil
	}
	return &config.Problem{File: dir, What: fmt.Sprintf("the archive has the key of r%d", id),
		Remedy: fmt.Sprintf("pass the archive of %s; if this is the right one, rebuild a directory named r%d, and "+
			"rename it", name, id)}
}

// Restore creates a data directory, or fills an empty one. It calls finish on a staging directory, so that a failure
// changes nothing. An existing directory gets its files in alphabetical order, so the record of the recovery precedes
// the identity key, without which no replica starts.
func (a *Archive) Restore(dir string, finish func(staged string) error) error {
	if err := a.checkName(dir); err != nil {
		return err
	}
	taken := "move it and any old write-ahead log out of the way; to recover a replica that has its files, " +
		"omit --archive"
	log, err := vfs.ReadDir(filepath.Join(dir, datadir.LogDir)) // may be a mount point, or a link to another disk
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if slices.ContainsFunc(log, func(e fs.DirEntry) bool { return e.Name() != fsutil.LostFound }) {
		return &config.Problem{File: dir, What: "it contains a write-ahead log, and was left unchanged", Remedy: taken}
	}
	err = fsutil.NewFolder(dir, 0o700, func(staged string) error {
		// Without this file, the replica could take the epoch of the trusted cluster.toml for the cluster's first.
		err := fsutil.WriteNew(filepath.Join(staged, config.JoinedFile),
			[]byte("This replica was restored from a key archive. Leave this file here.\n"), 0o644)
		for _, name := range a.Names() {
			err = errors.Join(err, fsutil.WriteNew(filepath.Join(staged, name), a.text[name], mode(name)))
		}
		if err == nil {
			err = finish(staged)
		}
		for _, p := range config.Problems(err) {
			if name, outside := filepath.Rel(staged, p.File); outside == nil && filepath.IsLocal(name) {
				p.File = filepath.Join(dir, name)
			}
		}
		return err
	}, datadir.LogDir)
	if fault, ok := errors.AsType[*fsutil.Fault](err); ok {
		return &config.Problem{File: dir, What: fault.What, Remedy: cmp.Or(fault.Remedy, taken)}
	}
	return err
}
