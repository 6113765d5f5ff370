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
	"regexp"
	"slices"
	"time"

	"github.com/primebft/prime/internal/sys/vfs"
)

// packed are the files of a replica's folder that have no keys, no updates and no state. Everything else stays. Files
// that stand in for mounted ones begin with the name of these.
var packed = []string{"cluster.toml*", "cluster.started.toml", "cluster.former.toml", "node.toml*", "operators.toml*",
	"last-run.json", "renewal.json", "ending.json", "given-up.json", "removed.json", "epochs/*.json",
	"application.json"}

// crashes are what a program printed when it crashed.
var crashes = []string{"crash.txt", "crash.former.txt"}

const (
	mostChanges = 50              // newest files of each kind
	mostEntries = 5000            // of the list of a folder
	logLines    = "5000"          // of the journal
	patience    = 5 * time.Second // for the journal
)

// replica packs what there is of one replica.
func (a *archive) replica(ctx context.Context, r *Replica) {
	if len(r.Status) > 0 {
		a.text(path.Join(r.Name, "status.json"), r.Status)
		if r.NoMetrics != nil {
			a.lacks(r.Name+": metrics", r.NoMetrics)
		} else {
			a.text(path.Join(r.Name, "metrics.txt"), r.Metrics)
		}
	}
	for _, pattern := range packed {
		files, _ := vfs.Match(filepath.Join(r.Dir, path.Dir(pattern)), path.Base(pattern)) // a bundle is best effort
		for _, file := range files[max(0, len(files)-mostChanges):] {
			if text, err := read(file); err != nil {
				a.lacks(r.Name+": "+filepath.Base(file), err)
			} else {
				a.add(path.Join(r.Name, path.Dir(pattern), filepath.Base(file)), text)
			}
		}
	}
	for _, name := range crashes {
		if text, err := read(filepath.Join(r.Dir, name)); err == nil && len(text) > 0 {
			a.text(path.Join(r.Name, name), withoutArguments(text))
		} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
			a.lacks(r.Name+": "+name, err)
		}
	}
	a.add(path.Join(r.Name, "files.txt"), list(r.Dir))
	if text, err := logOf(ctx, r); err != nil {
		a.lacks(r.Name+": log", err)
	} else {
		a.text(path.Join(r.Name, "log.txt"), text)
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
	return io.ReadAll(io.LimitReader(f, mostText))
}

// arguments are those of a function in the list of what goroutines did. Keys are among them, byte for byte.
var arguments = regexp.MustCompile(`(?m)^(\S.*)\(([^()]*)\)$`)

// withoutArguments is what a program printed when it crashed, without the arguments of functions.
func withoutArguments(text []byte) []byte { return arguments.ReplaceAll(text, []byte("$1(…)")) }

// logOf is the end of a replica's log.
func logOf(ctx context.Context, r *Replica) ([]byte, error) {
	if r.Log != "" {
		return read(r.Log)
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	unit, etcdUnit := "prime@"+filepath.Base(r.Dir), "prime-etcd-replica@"+filepath.Base(r.Dir)
	text, err := exec.CommandContext(ctx, "journalctl", "--quiet", "--no-pager", "--output=short-iso-precise",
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
