package bundle

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/subprocess"
	"github.com/primebft/prime/internal/sys/vfs"
)

const (
	mostChanges = 50              // newest files of each kind
	mostEntries = 5000            // of the list of a folder
	logLines    = "5000"          // of the journal
	patience    = 5 * time.Second // for the journal
)

// replica packs what there is of one replica.
func (a *archive) replica(ctx context.Context, r *Replica) {
	if len(r.Status) > 0 {
		a.text(path.Join(r.Name, "status.json"), redactJSON(r.Status))
		if r.NoMetrics != nil {
			a.lacks(r.Name+": metrics", r.NoMetrics)
		} else {
			a.text(path.Join(r.Name, "metrics.txt"), r.Metrics)
		}
	}
	entries, _ := vfs.ReadDir(r.Dir) // files.txt reports the error
	for _, e := range entries {
		f, _ := datadir.Lookup(e.Name()) // an unknown file counts as user data
		switch {
		case f.Holds != datadir.Metadata && f.Holds != datadir.Messages:
		case e.IsDir():
			files, _ := vfs.Match(filepath.Join(r.Dir, e.Name()), "*.json")
			for _, file := range files[max(0, len(files)-mostChanges):] {
				a.file(r, path.Join(e.Name(), filepath.Base(file)), f.Holds)
			}
		case e.Type()&fs.ModeSocket == 0:
			a.file(r, e.Name(), f.Holds)
		}
	}
	a.add(path.Join(r.Name, "files.txt"), list(r.Dir))
	if text, err := logOf(ctx, r); err != nil {
		a.lacks(r.Name+": log", err)
	} else {
		a.text(path.Join(r.Name, "log.txt"), redactLog(text, !runsBuiltIn(r.Dir)))
	}
}

// runsBuiltIn reports whether it is certain that prime run, and no embedding program, last ran a replica.
func runsBuiltIn(dir string) bool {
	embedded, err := vfs.Exists(filepath.Join(dir, datadir.EmbeddedFile))
	started, _ := vfs.Exists(filepath.Join(dir, dirlock.MarkerFile))
	return started && !embedded && err == nil
}

// file packs a file of a data directory, unless it is empty.
func (a *archive) file(r *Replica, name string, holds datadir.Holding) {
	packed := path.Join(r.Name, name)
	switch text, err := read(filepath.Join(r.Dir, name)); {
	case err != nil:
		a.lacks(r.Name+": "+name, err)
	case len(text) == 0:
	case holds == datadir.Metadata:
		a.add(packed, text)
	case path.Ext(name) == ".json":
		a.text(packed, redactJSON(text))
	default:
		a.text(packed, redactLog(text, true))
	}
}

// read returns the end of a file.
func read(file string) ([]byte, error) {
	f, err := vfs.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, errors.New("it is not a regular file")
	}
	if _, err := f.Seek(max(0, info.Size()-mostText), io.SeekStart); err != nil {
		return nil, err
	}
	return vfs.ReadAll(io.LimitReader(f, mostText), mostText)
}

// logOf is the end of a replica's log.
func logOf(ctx context.Context, r *Replica) ([]byte, error) {
	if r.Log != "" {
		return read(r.Log)
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	unit, etcdUnit := "prime@"+filepath.Base(r.Dir), "prime-etcd-replica@"+filepath.Base(r.Dir)
	text, err := subprocess.Command(ctx, "journalctl", "--quiet", "--no-pager", "--output=short-iso-precise",
		"--lines="+logLines, "--unit="+unit, "--unit="+etcdUnit).Output()
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return nil, errors.New("this machine has no systemd journal: pass the log file with --log")
	case err != nil:
		return nil, fmt.Errorf("journalctl: %w: pass the log file with --log", err)
	case len(bytes.TrimSpace(text)) == 0:
		return nil, fmt.Errorf("the journal has no entries for %s or %s: pass the log file with --log", unit, etcdUnit)
	}
	return text, nil
}

// list is the names, sizes, rights and times of everything in a folder.
func list(dir string) []byte {
	var text bytes.Buffer
	var rows []string
	failed := vfs.WalkDir(dir, func(file string, e fs.DirEntry, err error) error {
		name, _ := filepath.Rel(dir, file)
		if err != nil {
			rows = append(rows, fmt.Sprintf("%s: %v", name, err))
			return nil
		}
		info, err := e.Info()
		if err != nil {
			return nil // it was removed meanwhile
		}
		rows = append(rows, fmt.Sprintf("%s %12d  %s  %s", info.Mode(), info.Size(),
			info.ModTime().UTC().Format(time.RFC3339), name))
		if len(rows) > mostEntries {
			return fs.SkipAll
		}
		if e.IsDir() && e.Name() == snapshot.BlocksDir {
			return fs.SkipDir // a block's name is a hash of user data, and there can be millions
		}
		if _, known := datadir.Lookup(name); !known && e.IsDir() && filepath.Dir(name) == "." && name != "." {
			return fs.SkipDir // an application may name its files after its data
		}
		return nil
	})
	slices.Sort(rows[min(1, len(rows)):])
	for _, row := range rows {
		text.WriteString(row + "\n")
	}
	if failed != nil {
		fmt.Fprintln(&text, failed)
	}
	return text.Bytes()
}
