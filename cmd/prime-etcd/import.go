package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified"
	"github.com/primebft/prime/internal/sys/fsutil"
)

// rootFlags are those of commands that act on the store with a front's key.
type rootFlags struct {
	frontFlag
	Timeout time.Duration `help:"Time limit for the whole command. Default: none."`
	JSON    bool          `name:"json" help:"Print the result as JSON."`

	prepare func(*verified.Store) // called before the first barrier; nil means ServeNoClients
}

// act does something with a copy of the store that has caught up.
func (f rootFlags) act(on *commandline.Invocation, do func(context.Context, *verified.Store) error) error {
	if f.Timeout < 0 {
		return usage("--timeout: must be a positive duration, such as 30s")
	}
	ctx := on.Context
	if f.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, f.Timeout, fmt.Errorf(
			"timed out after %s; check with prime status that the replicas are running, and repeat the command", f.Timeout))
		defer cancel()
	}
	folder, err := f.open(on.Log)
	if err != nil {
		return err
	}
	defer folder.close()
	return folder.follow(func(s *verified.Store) error {
		if f.prepare != nil {
			f.prepare(s)
		} else {
			s.ServeNoClients()
		}
		err := folder.catchUp(ctx, s)
		if err == nil {
			err = do(ctx, s)
		}
		if err != nil && on.Context.Err() != nil {
			return errors.New("interrupted, possibly before completion; repeat the command")
		} else if err != nil {
			return commandline.Cause(ctx, err)
		}
		return nil
	})
}

// importCmd is prime-etcd import.
type importCmd struct {
	Snapshot string `arg:"" help:"File created by etcdctl snapshot save, or the data directory or member/snap/db of a stopped etcd."`
	rootFlags
	KeepRevisions bool `help:"Keep the revisions and history. Watchers miss writes if the file is outdated."`
	IgnoreWAL     bool `name:"ignore-wal" help:"Skip etcd's write-ahead log, and lose the writes that are only there."`
}

// Help is shown below the flags.
func (*importCmd) Help() string {
	return `Imports keys with their own revisions, leases, users and roles. The replicas must be running, the store must be
empty, and no frontend may be running in this directory. To restart an interrupted import, repeat the command.
The request size limit is raised if an imported value needs that.

The import raises the store's revision and discards the history, so that watchers list again. If etcd has lost its
quorum, stop a surviving member and import its data directory (docs/etcd/operate.md). The import replays the member's
write-ahead log, repairs the inconsistencies that etcd tolerates, and reports each repair. It changes no file of etcd.

Examples:
  etcdctl --endpoints old:2379 snapshot save old.db
  prime-etcd import old.db --dir demo/front1
  prime-etcd import /var/lib/etcd --dir demo/front1`
}

// imported is the result as scripts see it.
type imported struct {
	Revision int64 `json:"revision"`
	Keys     int64 `json:"keys"`
	Leases   int64 `json:"leases"`
	Users    int64 `json:"users"`
	Raised   int64 `json:"raised_revision,omitempty"`

	MaxRequestBytes int      `json:"max_request_bytes"`
	Repairs         []string `json:"repairs,omitempty"`
}

// errWAL adds the remedies to an error about etcd's write-ahead log.
func errWAL(err error) error {
	return fmt.Errorf("cannot replay etcd's write-ahead log: %w; import another member or a snapshot of a running etcd, "+
		"or accept the loss of the newest writes with --ignore-wal", err)
}

// Run imports.
func (c *importCmd) Run(on *commandline.Invocation) error {
	info, err := os.Stat(c.Snapshot)
	if err == nil && info.IsDir() {
		c.Snapshot = filepath.Join(c.Snapshot, "member", "snap", "db")
		_, err = os.Stat(c.Snapshot)
	}
	if err != nil {
		return usage("%s: %s; specify a file created by etcdctl snapshot save, or etcd's data directory", c.Snapshot,
			fsutil.Reason(err))
	}
	if err := store.CheckHeader(c.Snapshot); err != nil { // before waiting for the replicas
		return err
	}
	var wal *store.WAL
	if !c.IgnoreWAL {
		if wal, err = store.ReadWAL(c.Snapshot); err != nil {
			return errWAL(err)
		}
	}
	var result store.Imported
	var before, after store.Limits
	err = c.act(on, func(ctx context.Context, s *verified.Store) (err error) {
		file, replayed := c.Snapshot, ""
		if wal != nil {
			if file, replayed, err = wal.Replay(s.Dir()); err != nil {
				return errWAL(err)
			}
		}
		before = s.View().Limits()
		noted := time.Now()
		result, err = s.Import(ctx, file, c.KeepRevisions, func(done, total int64) {
			if total > 0 && time.Since(noted) >= commandline.NoteEvery {
				noted = time.Now()
				on.Log.Info("import in progress", "done", fmt.Sprintf("%d %%", 100*done/total))
			}
		})
		after, result.Repairs = s.View().Limits(), replayed+result.Repairs
		return err
	})
	if err != nil {
		return err
	}
	if c.JSON {
		return on.PrintJSON(imported{result.Revision, result.Keys, result.Leases, result.Users, result.Raised,
			after.RequestBytes, strings.FieldsFunc(result.Repairs, func(r rune) bool { return r == '\n' })})
	}
	for line := range strings.Lines(result.Repairs) {
		fmt.Fprint(on.Out, "repair: ", line)
	}
	if after != before {
		fmt.Fprintf(on.Out, "raised the request size limit to %d MiB, to fit the largest value\n", after.RequestBytes>>20)
	}
	if result.Raised > 0 {
		fmt.Fprintf(on.Out, "raised the revision to %d and discarded the history, so that watchers list again "+
			"(--keep-revisions prevents this)\n", result.Raised)
	}
	_, err = fmt.Fprintf(on.Out, "imported up to revision %d; keys: %d, leases: %d, users: %d\n", result.Revision,
		result.Keys, result.Leases, result.Users)
	return err
}
