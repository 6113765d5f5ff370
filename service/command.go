package service

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/running/invocation"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// This file has the parts that the commands follow and unpack share.

// progressEvery is the time between two reports of unfinished work.
const progressEvery = 2 * time.Second

// invalid returns an error for exit status 2.
func invalid(format string, args ...any) error { return errkind.Invalid(fmt.Errorf(format, args...)) }

// usage describes a command.
type usage struct{ name, arguments, purpose string }

func (u usage) text(on *invocation.Invocation) string {
	return fmt.Sprintf("  %s %s %s\n    \t%s\n", on.Program.Name, u.name, u.arguments, u.purpose)
}

// flags returns a set with the flags that all commands have, and which exits after an error or -help.
func (u usage) flags(on *invocation.Invocation, asJSON *bool) *flag.FlagSet {
	set := flag.NewFlagSet(u.name, flag.ExitOnError)
	set.SetOutput(on.Err)
	set.Usage = func() {
		fmt.Fprintf(on.Err, "Usage:\n%s\nFlags:\n", u.text(on))
		set.PrintDefaults()
	}
	on.Level.Set(slog.LevelWarn)
	set.TextVar(&on.Level, "log-level", &on.Level, "log `level`: debug, info, warn or error")
	set.BoolVar(asJSON, "json", false, "print each result as one line of JSON")
	return set
}

// parse adds the program's own flags, and returns the arguments that are no flags. Flags may follow them.
func parse(set *flag.FlagSet, args []string, required ...string) (rest []string, err error) {
	flag.VisitAll(func(own *flag.Flag) {
		if set.Lookup(own.Name) == nil {
			set.Var(own.Value, own.Name, own.Usage)
		}
	})
	for {
		_ = set.Parse(args) // it exits after an error
		if set.NArg() == 0 {
			break
		}
		rest, args = append(rest, set.Arg(0)), set.Args()[1:]
	}
	for _, name := range required {
		if f := set.Lookup(name); f.Value.String() == "" {
			_, meaning := flag.UnquoteUsage(f)
			return nil, invalid("missing flag -%s; pass %s", name, meaning)
		}
	}
	return rest, nil
}

// outsideReplicas returns the absolute form of dir, and refuses the data directory of a replica or a place below one.
func outsideReplicas(dir string) (string, error) {
	abs, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	replica, err := findAround(abs, isReplicaDir)
	wal, _ := findAround(abs, hasWAL) // it fails only with the same error
	switch {
	case err != nil:
		return "", invalid("-dir: cannot use %s: %s; choose another directory", dir, fsutil.Reason(err))
	case replica != "":
		return "", invalid("-dir: %s is the data directory of a replica; choose a directory outside it", replica)
	case wal != "":
		return "", invalid("-dir: %s has the write-ahead log of a replica; choose a directory outside it", wal)
	}
	return abs, nil
}

// findAround returns a matching directory that contains a path, or "". Links can lead into such a directory, and out of
// it, as to a separate disk for the WAL.
func findAround(abs string, matches func(dir string) (bool, error)) (string, error) {
	existing, err := vfs.EvalSymlinks(abs)
	for parent := abs; errors.Is(err, fs.ErrNotExist) && parent != filepath.Dir(parent); {
		parent = filepath.Dir(parent)
		existing, err = vfs.EvalSymlinks(parent)
	}
	if err != nil {
		return "", err
	}
	for _, start := range []string{existing, abs} {
		for at, below := start, ""; at != below; at, below = filepath.Dir(at), at {
			found, err := matches(at)
			if found || err != nil {
				return at, err
			}
		}
	}
	return "", nil
}

// isReplicaDir reports whether a directory has the files of a replica, which need not have run.
func isReplicaDir(dir string) (bool, error) {
	for _, name := range []string{config.NodeFile, dirlock.MarkerFile} {
		found, err := vfs.Exists(filepath.Join(dir, name))
		if err != nil {
			return false, err
		}
		if found {
			return vfs.Exists(filepath.Join(dir, config.ClusterFile))
		}
	}
	return false, nil
}

var walSegment, laterWAL = regexp.MustCompile(`^\d{20}\.log$`), regexp.MustCompile(`^journal-\d+$`)

// hasWAL recognizes a replica's separate disk by its segments, which later epochs keep in subdirectories.
func hasWAL(dir string) (bool, error) {
	entries, _ := vfs.ReadDir(dir) // a parent need not be readable
	return slices.ContainsFunc(entries, func(e fs.DirEntry) (found bool) {
		if e.IsDir() && laterWAL.MatchString(e.Name()) {
			found, _ = hasWAL(filepath.Join(dir, e.Name()))
		}
		return found || walSegment.MatchString(e.Name())
	}), nil
}

// createDir is fsutil.NewFolder with the errors of a command. shown is the directory as the user has named it.
func createDir(dir, shown string, fill func(staging string) error) error {
	err := fsutil.NewFolder(dir, 0o700, fill)
	fault, refused := errors.AsType[*fsutil.Fault](err)
	switch {
	case !refused:
		return err
	case fault.Remedy == "":
		return invalid("-dir: %s is not empty, and was left unchanged; choose a new or empty directory", shown)
	}
	return invalid("-dir: cannot use %s: %s; %s", shown, fault.What, fault.Remedy)
}

// mainFile returns the name that is a prefix of all other sorted names, as with the files of SQLite, or else ".".
func mainFile(files []string) string {
	if len(files) == 0 || slices.ContainsFunc(files, func(f string) bool { return !strings.HasPrefix(f, files[0]) }) {
		return "."
	}
	return files[0]
}

// opened is an application with a database, outside a replica.
type opened struct {
	app app.Application
	db  app.Database
}

// openDatabase calls Program.Open. The caller closes the result.
func (p Program) openDatabase(dir string, cluster config.Cluster, log *slog.Logger) (*opened, error) {
	o := &opened{}
	err := delivery.Guarded(func() (err error) {
		o.app, err = p.Open(prime.Config{Dir: dir, Cluster: cluster}, log)
		return err
	})
	if _, panicked := errors.AsType[*delivery.Defect](err); panicked {
		return nil, fmt.Errorf("%w; this command needs a service.Program.Open that works without Config.Node and "+
			"Config.Key", err)
	}
	if err != nil {
		return nil, err
	}
	o.db = app.DatabaseOf(o.app)
	if o.db == nil {
		return nil, errors.Join(invalid("the application has no database to copy: Program.Open does not return the "+
			"result of app.Durable; read its state with queries, or with package follow"), o.close())
	}
	return o, nil
}

func (o *opened) close() error {
	if c := closerOf(o.app); c != nil {
		return c.Close()
	}
	return nil
}

// checkNew refuses a database that Program.Open has not created in an empty directory, because it could be that of a
// replica. It returns the sorted names of the database's files.
func (o *opened) checkNew(dir string) (files []string, err error) {
	position, err := o.db.Position()
	if err != nil {
		return nil, err
	}
	entries, err := vfs.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	if len(entries) == 0 || len(position) > 0 {
		return nil, invalid("cannot use the database (%v): the program has not created it in -dir; have Program.Open "+
			"keep it in Config.Dir, or use package follow and manage.ReadBackup", o.app)
	}
	for _, e := range entries {
		files = append(files, e.Name())
	}
	return files, nil
}

// closerOf returns the part of an application that has to be closed, or nil.
func closerOf(a app.Application) io.Closer {
	if c, ok := app.DatabaseOf(a).(io.Closer); ok {
		return c
	}
	c, _ := a.(io.Closer)
	return c
}
