package service

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/database"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/running/invocation"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/figures"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
)

var unpackUsage = usage{"unpack", "-trust DIR -dir DIR FILE",
	"verify a backup or a saved copy (database-*.gz), and write its database into a new directory"}

// unpacked is the result of unpack, and its JSON form. A saved copy has only the first three fields.
type unpacked struct {
	Database string `json:"database"`
	Source   string `json:"source"`  // "backup" or "saved-copy"
	Trusted  bool   `json:"trusted"` // the signatures were traced to -trust

	Cluster string    `json:"cluster,omitzero"`
	Epoch   uint32    `json:"epoch,omitzero"`
	Ordinal uint64    `json:"ordinal,omitzero"`
	Time    time.Time `json:"time,omitzero"`
	Signers []int     `json:"signers,omitzero"`
}

func (u unpacked) String() string {
	if u.Signers == nil {
		return u.Database + " is the state in a saved copy, which has no signatures: it was checked only for damage"
	}
	text := fmt.Sprintf("%s is the state of %s at ordinal %d, %s, signed by %s", u.Database, figures.Printable(u.Cluster),
		u.Ordinal, figures.Moment(u.Time), strings.Join(figures.Replicas(u.Signers), " "))
	if !u.Trusted {
		text += "; with -trust none, it may be forged"
	}
	return text
}

// unpacker is one run of unpack.
type unpacker struct {
	program          Program
	on               *invocation.Invocation
	file, dir, trust string

	cluster    config.Cluster // zero for a saved copy
	result     unpacked
	read, size atomic.Int64 // bytes of the file; size is 0 until it has been verified
}

func (p Program) unpack(on *invocation.Invocation, args []string) error {
	u, asJSON := &unpacker{program: p, on: on}, false
	set := unpackUsage.flags(on, &asJSON)
	set.StringVar(&u.dir, "dir", "", "a new or empty `directory` for the database")
	set.StringVar(&u.trust, "trust", "", "the cluster's current cluster.toml or its `directory`, or \"none\" to accept "+
		"a file of any origin")
	files, err := parse(set, args, "dir", "trust")
	if err != nil {
		return err
	}
	if len(files) != 1 {
		return invalid("expected one file, got %d; pass a backup or a saved copy", len(files))
	}
	u.file = files[0]

	ctx, stop := context.WithCancel(on.Context)
	var reporter sync.WaitGroup
	reporter.Go(func() { u.reportProgress(ctx) })
	err = u.run()
	stop()
	reporter.Wait()
	switch {
	case err != nil && on.Context.Err() != nil:
		return errors.New("interrupted: no database was written")
	case err != nil:
		return err
	case asJSON:
		return on.PrintLine(u.result)
	}
	_, err = fmt.Fprintln(on.Out, u.result)
	return err
}

func (u *unpacker) reportProgress(ctx context.Context) {
	for chans.Sleep(ctx, progressEvery) == nil {
		if size := u.size.Load(); size == 0 {
			fmt.Fprintln(u.on.Err, "verifying", u.file)
		} else {
			fmt.Fprintf(u.on.Err, "writing the database: read %s of %s\n", figures.Bytes(int(u.read.Load())),
				figures.Bytes(int(size)))
		}
	}
}

// run builds the database in a staging directory, so that it appears only once it is complete and verified.
func (u *unpacker) run() error {
	dir, err := outsideReplicas(u.dir)
	if err != nil {
		return err
	}
	return createDir(dir, u.dir, func(staging string) error {
		snapshot, file, err := u.open()
		if err != nil {
			return err
		}
		defer file.Close()
		if err := u.restore(staging, snapshot); err != nil {
			return err
		}
		return syncTree(staging)
	})
}

// open returns the snapshot in the file. Reading it fails if the file is damaged.
func (u *unpacker) open() (snapshot io.Reader, file io.Closer, err error) {
	info, err := vfs.Stat(u.file)
	if err == nil && !info.Mode().IsRegular() {
		err = errors.New("it is not a regular file")
	}
	var f vfs.File
	if err == nil {
		f, err = vfs.Open(u.file)
	}
	if err != nil {
		return nil, nil, invalid("cannot read %s: %s; pass a backup or a saved copy", u.file, fsutil.Reason(err))
	}
	buffer := bufio.NewReader(counter{u, f})
	if magic, _ := buffer.Peek(2); !bytes.Equal(magic, []byte{0x1f, 0x8b}) { // opening a backup repeats an I/O error
		_ = f.Close() // nothing was written
		return u.openBackup()
	}
	if u.trust != manage.TrustNone {
		return nil, nil, errors.Join(invalid("cannot verify %s: it is a gzip file, and has no signatures; decompress it "+
			"if it is a backup; if it is a saved copy from a machine that you trust, pass -trust none", u.file), f.Close())
	}
	snapshot, err = gzip.NewReader(buffer)
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("cannot unpack %s: %w", u.file, err), f.Close())
	}
	u.result.Source = "saved-copy"
	u.size.Store(info.Size())
	return snapshot, f, nil
}

func (u *unpacker) openBackup() (io.Reader, io.Closer, error) {
	b, snapshot, err := manage.ReadBackup(u.on.Context, u.file, u.trust)
	if err != nil {
		return nil, nil, err
	}
	u.cluster = b.Cluster
	u.result = unpacked{Source: "backup", Trusted: b.Trusted, Cluster: b.Cluster.Name, Epoch: b.Cluster.Epoch,
		Ordinal: b.Ordinal, Time: b.Time, Signers: b.Signers}
	u.read.Store(0)
	u.size.Store(b.Bytes)
	return counter{u, snapshot}, snapshot, nil
}

func (u *unpacker) restore(dir string, snapshot io.Reader) error {
	o, err := u.program.openDatabase(dir, u.cluster, u.on.Log)
	if err != nil {
		return err
	}
	files, err := o.checkNew(dir)
	if err != nil {
		return errors.Join(err, o.close())
	}
	u.result.Database = filepath.Join(u.dir, mainFile(files))
	err = delivery.Guarded(func() error {
		if err := delivery.CheckVersion(o.app, u.cluster.ApplicationVersion, true); err != nil {
			return invalid("this program is too old: %w", err)
		}
		if db, ok := o.db.(interface{ RestoreForReading() }); ok {
			db.RestoreForReading()
		}
		return database.Load(o.db, dir, snapshot)
	})
	if err = errors.Join(err, o.close()); err != nil {
		return fmt.Errorf("cannot unpack %s, and no database was written: %w", u.file, err)
	}
	return nil
}

// counter counts the bytes of a reader as progress, and fails after a signal.
type counter struct {
	u    *unpacker
	from io.Reader
}

// Read implements io.Reader.
func (c counter) Read(b []byte) (int, error) {
	if err := c.u.on.Context.Err(); err != nil {
		return 0, err
	}
	n, err := c.from.Read(b)
	c.u.read.Add(int64(n))
	return n, err
}

// syncTree makes the files of a closed database durable. Prime does not require that of a database.
func syncTree(dir string) error {
	return vfs.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.IsDir() && !e.Type().IsRegular() {
			return err
		}
		return fsutil.SyncFolder(path) // it also syncs a file
	})
}
