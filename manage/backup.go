package manage

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/backup"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/defaultlog"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/figures"
)

// backupTimeout is the default time limit for a checkpoint, and for a backup whose transfer gains nothing.
const backupTimeout = 3 * time.Hour

// BackupOptions are the flags of prime backup.
type BackupOptions struct {
	// Key is the Ed25519 key of a reader. It may be nil if any key may read.
	Key crypto.Signer
	// Newest uses the newest existing checkpoint instead of waiting for a new one. Later updates are not included.
	Newest bool
}

// Backup describes a backup file whose blocks and signatures have been verified.
type Backup struct {
	File    string
	Bytes   int64          // size of the file
	Cluster config.Cluster // of the epoch in which the backup was taken
	Ordinal uint64         // the last one that the backup includes
	Time    time.Time      // the agreed timestamp of Ordinal
	Digest  [32]byte       // of the checkpoint
	Signers []int          // IDs of the replicas that signed it, ascending
	// Trusted means that the signers were verified against a configuration that the caller named. Otherwise their keys
	// come from the file itself.
	Trusted bool
}

func describeBackup(file string, f *backup.File, trusted bool) *Backup {
	return &Backup{File: file, Bytes: f.Size(), Cluster: cloneCluster(f.Cluster), Ordinal: f.Manifest.Ordinal,
		Time: f.Time, Digest: f.Manifest.Digest(), Signers: slices.Sorted(slices.Values(f.Signers)), Trusted: trusted}
}

// String returns a table of four lines, as prime backup prints it.
func (b *Backup) String() string {
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "backup\t%s, %s\n", b.File, figures.Bytes(int(b.Bytes)))
	fmt.Fprintf(w, "cluster\t%s (%x), epoch %d\n", figures.Printable(b.Cluster.Name), b.Cluster.ID[:8], b.Cluster.Epoch)
	fmt.Fprintf(w, "as of\t%s, ordinal %d\n", figures.Moment(b.Time), b.Ordinal)
	fmt.Fprintf(w, "signed by\t%s", names(b.Signers))
	_ = w.Flush() // a Builder does not fail
	return text.String()
}

// Backup writes the state of the running cluster to a new file, atomically. It is prime backup. The backup includes
// every update that was acknowledged before the call, unless Newest is set. It waits for a checkpoint as Checkpoint
// does. If the file exists, the error matches fs.ErrExist.
func (c Cluster) Backup(ctx context.Context, file string, options BackupOptions) (*Backup, error) {
	return run(ctx, c, func(call *call) (*Backup, error) { return call.backup(file, options) })
}

func (c *call) backup(file string, options BackupOptions) (*Backup, error) {
	o, err := c.findAsReader(options.Key)
	if err != nil {
		return nil, err
	}
	limit := c.timeout(backupTimeout)
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	p := &backupProgress{call: c, limits: o.Cluster.Limits, fresh: !options.Newest,
		requests: feature.RequestedCheckpoints.In(o.Cluster.Rules), expiry: time.AfterFunc(limit, cancel)}
	defer p.expiry.Stop()
	o.Fresh, o.Progress = p.fresh, p.note
	remedy := "start the other replicas"
	if p.fresh {
		remedy += ", or use --newest for the last existing checkpoint"
	}
	stop, stopWatch := background(c.ctx, p.tell), c.watchQuorum(o.Cluster, remedy, p.waiting, cancel)
	err = backup.Take(ctx, file, o)
	stop()
	missing := stopWatch()
	switch {
	case err == nil:
	case errors.Is(err, fs.ErrExist):
		return nil, errkind.Invalid(fmt.Errorf("%s already exists and was not modified; choose another name", file),
			fs.ErrExist)
	case errors.Is(err, ErrNoCheckpoint) && options.Newest:
		if missing := missingQuorum(ctx, o.Cluster, true); missing != nil {
			return nil, fmt.Errorf("%w, and %s; start the other replicas, or see %s", err, missing.Error(),
				`"Recover from quorum loss" in docs/operate/recover-cluster.md`)
		}
		return nil, fmt.Errorf("%w; omit --newest to wait for the first checkpoint", err)
	case errors.Is(err, ErrNoCheckpoint):
		return nil, errkind.Mark(errors.New("the cluster has ordered nothing yet, so there is nothing to back up"), err)
	case c.ctx.Err() != nil:
		return nil, errkind.Mark(errors.New("interrupted: no backup was written"), c.ctx.Err())
	case ctx.Err() != nil && missing != nil:
		return nil, errkind.Mark(fmt.Errorf("no backup was written: %w", missing), context.DeadlineExceeded)
	case ctx.Err() != nil:
		return nil, errkind.Mark(fmt.Errorf("no backup was written within %s: %s", limit, p.text()), context.DeadlineExceeded)
	default:
		return nil, err
	}
	f, err := backup.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return describeBackup(file, f, true), nil
}

// Checkpoint requests a checkpoint that includes every update acknowledged before the call, and returns its ordinal
// once f+1 replicas report it as stable. The ordinal is 0 if the cluster has ordered nothing. The key must be that of a
// reader, and may be nil if any key may read.
//
// Replicas take a requested checkpoint at most every 5 seconds. With rules 5 or lower they take none, so Checkpoint
// waits for the next regular one: up to an hour under light load. If the cluster has no quorum for a minute, or at the
// end of an explicit Cluster.Timeout, the error matches [ErrUnavailable].
func (c Cluster) Checkpoint(ctx context.Context, reader crypto.Signer) (ordinal uint64, err error) {
	return run(ctx, c, func(call *call) (uint64, error) {
		o, err := call.findAsReader(reader)
		if err != nil {
			return 0, err
		}
		ctx, cancel := context.WithTimeout(call.ctx, call.timeout(backupTimeout))
		defer cancel()
		stop := call.watchQuorum(o.Cluster, "start the other replicas", func() bool { return true }, cancel)
		ordinal, err := backup.Checkpoint(ctx, o)
		if missing := stop(); err != nil && missing != nil && call.ctx.Err() == nil {
			return 0, errkind.Mark(fmt.Errorf("no checkpoint was written: %w", missing), context.DeadlineExceeded)
		}
		if errors.Is(err, ErrNoCheckpoint) {
			return 0, nil
		}
		return ordinal, err
	})
}

// findAsReader finds the running configuration, and checks that the key may read. A nil key stands for any key.
func (c *call) findAsReader(given crypto.Signer) (o backup.Options, err error) {
	known, operators, err := c.attach(clusterdir.File(c.options.Dir))
	if err != nil {
		return o, err
	}
	key := given
	if key == nil {
		_, key, _ = ed25519.GenerateKey(nil) // never fails
	}
	signer, err := reconfig.NewSigner(key)
	if err != nil {
		return o, errkind.Invalid(fmt.Errorf("reader key: %w", err))
	}
	running, err := survey.Find(c.ctx, known, operators)
	if err != nil {
		if running != nil {
			c.sayMembers(running)
		}
		return o, err
	}
	switch public := [32]byte(signer.Public); {
	case running.AdmitsReader(public):
	case given == nil:
		return o, errkind.Invalid(errors.New(
			"--key: the private key of a reader is required; authorize a reader with prime change --add-reader"))
	default:
		return o, errkind.Invalid(fmt.Errorf(
			"--key: %x may not read this cluster; authorize it with prime change --add-reader", public))
	}
	log := defaultlog.Or(c.options.Log)
	return backup.Options{Cluster: running.Cluster, Since: known.Epoch, Key: key, Log: log}, nil
}

// A backup reports new progress every progressEvery, and repeats an unchanged message every waitingEvery.
const (
	progressEvery = 2 * time.Second
	waitingEvery  = 5 * time.Minute
)

// backupProgress tells people how far a backup is.
type backupProgress struct {
	call   *call
	limits config.Limits
	fresh  bool
	// requests says that the cluster takes checkpoints on request.
	requests bool

	expiry *time.Timer // ends the backup

	mu   sync.Mutex
	at   transfer.Progress
	most uint64 // bytes that any transfer has stored; starting again is no progress
}

func (p *backupProgress) note(at transfer.Progress) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if at.Blocks > 0 {
		p.at = at
	}
	if at.Stored > p.most && p.call.options.Timeout == 0 {
		p.most = at.Stored
		p.expiry.Reset(backupTimeout)
	}
}

func (p *backupProgress) position() transfer.Progress {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.at
}

// waiting reports whether the transfer has not begun. It needs no quorum.
func (p *backupProgress) waiting() bool { return p.position().Blocks == 0 }

// text is what the backup waits for.
func (p *backupProgress) text() string {
	switch at := p.position(); {
	case at.Blocks > 0 && at.Done == at.Blocks:
		return fmt.Sprintf("checkpoint of ordinal %d: downloaded; writing and verifying it", at.Ordinal)
	case at.Blocks > 0:
		return fmt.Sprintf("checkpoint of ordinal %d: %s", at.Ordinal, at.Amounts())
	case p.fresh && p.requests:
		return "waiting for the replicas to write a checkpoint that includes all updates so far"
	case p.fresh:
		return fmt.Sprintf("waiting for a checkpoint that includes all updates so far: "+
			"the cluster takes one every %d ordinals, or within an hour; use --newest for the latest existing checkpoint; "+
			"after prime change rules=%d, backups do not wait", p.limits.CheckpointOrdinals,
			feature.RequestedCheckpoints.Since())
	}
	return "waiting for f+1 replicas to report their newest checkpoint"
}

// tell reports what is new from time to time, until the context ends.
func (p *backupProgress) tell(ctx context.Context) {
	for last, said := "", (time.Time{}); chans.Sleep(ctx, progressEvery) == nil; {
		if text := p.text(); text != last || time.Since(said) >= waitingEvery {
			last, said = text, time.Now()
			at := p.position()
			p.call.report(Progress{Step: StepBackup, Text: text, Done: at.Done, Total: at.Blocks})
		}
	}
}

// background runs a function until stop is called, which waits for it.
func background(ctx context.Context, run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { run(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

// CheckBackup reads every block of a backup and verifies the signatures. It is prime backup check, and needs no running
// cluster. trust is a cluster.toml of the cluster from which the backup must come, or its directory, or [TrustNone].
func CheckBackup(ctx context.Context, file, trust string) (*Backup, error) {
	b, snapshot, err := ReadBackup(ctx, file, trust)
	if err == nil {
		_ = snapshot.Close() // nothing was written
	}
	return b, err
}

// ReadBackup verifies a backup as [CheckBackup] does, and returns the application's snapshot, which is the input of its
// method Restore. The caller must close the reader, which fails once ctx has ended. It verifies each block again before
// returning any of it, so if the file changes meanwhile, Read returns an error that matches [ErrBadBackup].
func ReadBackup(ctx context.Context, file, trust string) (*Backup, io.ReadCloser, error) {
	var snapshot io.ReadCloser
	b, err := run(ctx, Cluster{}, func(*call) (*Backup, error) {
		if trust == "" {
			return nil, errNoTrust
		}
		f, _, err := openBackup(ctx, file, anchors{current: trust})
		if err != nil {
			return nil, err
		}
		snapshot = backupReader{f.Application(ctx), f}
		return describeBackup(file, f, trust != TrustNone), nil
	})
	return b, snapshot, err
}

type backupReader struct {
	from io.Reader
	io.Closer
}

// Read implements io.Reader.
func (r backupReader) Read(b []byte) (int, error) {
	n, err := r.from.Read(b)
	return n, markBadBackup(err)
}

// openBackup opens a backup and checks all of it. It also returns the trusted configuration, which is zero without one.
func openBackup(ctx context.Context, file string, trust anchors) (f *backup.File, trusted config.Cluster, err error) {
	f, err = backup.Open(file)
	if errors.Is(err, fs.ErrNotExist) {
		err = errkind.Invalid(fmt.Errorf("%s does not exist; specify a file created by prime backup", file), err)
	}
	if err != nil {
		return nil, trusted, markBadBackup(err)
	}
	if trust.current != TrustNone {
		trusted, err = trust.verify(f)
	}
	if err == nil {
		err = markBadBackup(f.Check(ctx))
	}
	if err != nil {
		return nil, trusted, errors.Join(err, f.Close())
	}
	return f, trusted, nil
}

// markBadBackup makes the errors about a file's content match ErrBadBackup.
func markBadBackup(err error) error {
	for _, kind := range []error{backup.ErrOther, backup.ErrDamaged, backup.ErrUnproven, backup.ErrNoSnapshots} {
		if errors.Is(err, kind) {
			return errkind.Mark(err, ErrBadBackup)
		}
	}
	return err
}
