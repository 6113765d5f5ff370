// Package follow runs a read-only copy of a cluster's application outside the cluster. A follower does not vote, and
// trusts no single replica: it applies only records that f+1 replicas confirm. [Follower.Query] is a linearizable read
// that orders nothing, and so is a direct read of the application's state after [Follower.Barrier].
//
// A follower compares the application's snapshots with the cluster's checkpoints, and stops if they differ. With
// Config.DataDir, it resumes from its own copy after a restart.
//
// The follower calls the application from its own goroutine, so the application must lock state that the program reads
// directly. Delivery waits for a slow snapshot, so use app.Pages for a large state.
// The follower's key must be one of the cluster's readers. See docs/develop/reads.md.
package follow

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/database"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/reader"
	"github.com/primebft/prime/internal/sys/defaultlog"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Reasons why a follower stops. errors.Is also matches the errors of the same name in api, prime and client.
var (
	// ErrClosed means that the follower was closed.
	ErrClosed error = reader.ErrClosed
	// ErrNotReader means that the key is not, or no longer, one of the cluster's readers.
	ErrNotReader error = reader.ErrNotReader
	// ErrGivenUp means that a reset, a forced reconfiguration or a return of all replicas to older data discarded
	// updates that the application has applied, or that too few replicas remember an epoch that the follower has skipped.
	// Open a new follower with an empty application and with Status().Cluster.
	ErrGivenUp error = reader.ErrGivenUp
	// ErrDiverged means that the application's snapshot differs from a checkpoint that f+1 replicas attest to, so reads
	// since the previous checkpoint may have been wrong. An application that keeps another form of the state, such as
	// an index, should return app.ErrNoSnapshot from Snapshot.
	ErrDiverged error = reader.ErrDiverged
	// ErrRecordsGone means that the replicas no longer have records that an application without snapshots, or a
	// Stateless one, needs.
	ErrRecordsGone error = delivery.ErrRecordsGone
)

// Config configures a follower.
type Config struct {
	Cluster config.Cluster     // configuration of the current epoch or an earlier one
	Key     ed25519.PrivateKey // a reader's key; for Submit, it must also be an admitted client
	// Dir is where the follower creates a temporary directory, which needs space for three checkpoints. The default is
	// the system's temporary directory. Each start removes the directories that crashed followers have left there.
	Dir string
	// DataDir, if not empty, is where the follower keeps its last checkpoint and the records after it between runs,
	// instead of in a temporary directory. The next start verifies them against f+1 replicas, and fetches only the rest.
	// One follower at a time may use it. It has no effect on an application without snapshots, or with Stateless.
	DataDir string
	// HoldRollback keeps Status.Rollback in DataDir until [Follower.AcknowledgeRollback], so that a program that
	// crashes before it has handled a rollback is told again. Until then, each run saves a database before it clears
	// it. Otherwise, the report ends when the application has a state of the cluster's history.
	HoldRollback bool
	// Stateless is for applications that only observe the stream. They start after the newest stable checkpoint, and
	// receive no state. Other applications without snapshots start at ordinal 1.
	Stateless bool
	// Strict has no effect: every difference from a checkpoint is ErrDiverged.
	Strict bool
	// Receipts keeps the replicas' signatures in the results of Submit and Resume, for receipt.Get.
	Receipts bool
	// ClusterFile, which Load sets, is kept current like the file of that name in [client.Config].
	ClusterFile string

	// OnJump, if not nil, is called by the goroutine that calls Deliver when the stream skips to a checkpoint.
	// With it, a Stateless follower skips records that the replicas have discarded. Without it, a gap after the first
	// record or barrier is ErrRecordsGone.
	OnJump func(ordinal uint64)
	// OnChange, if not nil, is called with each new configuration, like the function of that name in [client.Config].
	// The follower waits for the call before it enters the epoch. If missed epochs must be reported first, it stops
	// waiting after 2 s without progress. OnChange must not call Close, or wait for the follower.
	OnChange func(config.Cluster)
	// SkipEpochs is for an OnChange that needs only the newest configuration. Missed epochs are then not fetched,
	// and the call always precedes the epoch's records.
	SkipEpochs bool

	Log *slog.Logger // nil: warnings and errors go to slog.Default()
}

// Load reads a cluster.toml, and a file with the reader's private key, such as one from [client.CreateKey]. The
// follower keeps the cluster.toml current; see Config.ClusterFile.
func Load(clusterFile, keyFile string) (cfg Config, err error) {
	info, err := vfs.Stat(clusterFile)
	if err == nil && info.IsDir() {
		clusterFile = filepath.Join(clusterFile, config.ClusterFile)
	}
	if cfg.Cluster, err = config.LoadCluster(clusterFile); err == nil {
		cfg.Key, err = config.ReadKey(keyFile)
	}
	if err == nil {
		cfg.ClusterFile, err = filepath.Abs(clusterFile)
	}
	return cfg, err
}

// Follower is a running follower. It is safe for concurrent use.
type Follower struct {
	book    *addressbook.Book
	running *reader.Follower
	app     app.Application
	cfg     Config
	dialing chan struct{} // has a token while somebody makes or closes client
	client  *client.Client
	closed  sync.Once
}

// Open starts a follower, and waits until the application has every update that was acknowledged before the call. That
// can take long for a large state. The context applies only to Open itself.
func Open(ctx context.Context, cfg Config, a app.Application) (*Follower, error) {
	f, err := Start(cfg, a)
	if err != nil {
		return nil, err
	}
	if err := f.Barrier(ctx); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// Start is like Open, but does not wait, so that the program can show progress.
func Start(cfg Config, a app.Application) (*Follower, error) {
	if a == nil {
		return nil, errors.New("follow: the application is nil: pass the app.Application that the replicas run")
	}
	if len(cfg.Key) != ed25519.PrivateKeySize {
		return nil, errors.New("follow: no key: an Ed25519 key is needed")
	}
	book := reconfig.OpenBook(cfg.Cluster, nil, cfg.ClusterFile, defaultlog.Or(cfg.Log))
	running, err := reader.Follow(reader.FollowerOptions{App: a, Dir: cfg.Dir, Stateless: cfg.Stateless,
		DataDir: cfg.DataDir, OnJump: cfg.OnJump, HoldRollback: cfg.HoldRollback,
		Options: reader.Options{Cluster: cfg.Cluster, Key: cfg.Key, OnChange: cfg.OnChange, Log: cfg.Log,
			ClusterFile: cfg.ClusterFile, SkipEpochs: cfg.SkipEpochs, Book: book}})
	if err != nil {
		return nil, fmt.Errorf("follow: %w", err)
	}
	return &Follower{running: running, app: a, cfg: cfg, book: book, dialing: make(chan struct{}, 1)}, nil
}

// Barrier waits until the application has every update that was acknowledged to any client before the call. Concurrent
// calls share one round trip to 2f+k+1 replicas. Only ctx limits the wait. The error is that of Err or ctx.
func (f *Follower) Barrier(ctx context.Context) error { return f.running.Barrier(ctx) }

// AwaitComparison waits until the state has been compared with a checkpoint that the follower has passed, if such a
// comparison is pending. A program that exits after a barrier calls it first, or it could miss [ErrDiverged]. The error
// is that of Err or ctx.
func (f *Follower) AwaitComparison(ctx context.Context) error { return f.running.AwaitComparison(ctx) }

// Submit submits an update under the follower's key, as [client.Client.Submit] does, and also waits until the local
// application has applied it. If it returns both a result and an error, only that wait failed. The error is then an
// [*client.OutcomeUnknownError], so that a program that ignores the result does not submit the update again.
func (f *Follower) Submit(ctx context.Context, payload []byte, opts ...client.Option) (client.Result, error) {
	c, err := f.dial(ctx)
	if err != nil {
		return client.Result{}, err
	}
	result, err := c.Submit(ctx, payload, opts...)
	if err != nil {
		return result, err
	}
	return result, f.applied(ctx, result)
}

// dial is the follower's client, which connects with the first update.
func (f *Follower) dial(ctx context.Context) (c *client.Client, err error) {
	select {
	case f.dialing <- struct{}{}:
		defer func() { <-f.dialing }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if err = f.Err(); err != nil || f.client != nil {
		return f.client, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-f.Done():
			cancel()
		case <-ctx.Done():
		}
	}()
	cfg := client.FromCluster(f.Status().Cluster, f.cfg.Key)
	cfg.Log, cfg.Receipts = f.cfg.Log, f.cfg.Receipts
	f.client, err = client.Dial(addressbook.With(ctx, f.book), cfg)
	return f.client, err
}

// Status describes a follower's progress.
type Status struct {
	Cluster  config.Cluster // newest known configuration, with the client addresses that the follower uses
	Applied  uint64         // last ordinal that the application has applied
	Digest   [32]byte       // stream digest up to Applied; see app.Chain
	Known    uint64         // an ordinal that f+1 replicas have confirmed; the cluster may be further
	Verified uint64         // last checkpoint with which the application's state was compared and found equal, or 0
	Sender   int            // replica from which records are fetched, or 0
	Liars    []int          // replicas that have sent false records in this epoch
	Replicas []client.Status
	// Fetched and Blocks are the received and total blocks of the last checkpoint transfer, or 0 if there was none.
	Fetched, Blocks int
	// Received counts the bytes of records and checkpoints that came from replicas, and not from the follower's disk.
	Received uint64
	// Rollback is the position that the previous run saved in Config.DataDir, if the cluster has discarded it. The
	// application has the cluster's state, but reads of that run may have shown updates that no longer exist. The value
	// is final after the first barrier. It is also nil if the replicas no longer hold the records of that ordinal.
	Rollback *Position
	// Database is nil unless the application has an app.Reporter.
	Database *app.Report
}

// Position is a place in the stream that f+1 replicas have confirmed.
type Position struct {
	Epoch   uint32
	Ordinal uint64
	Digest  [32]byte  // stream digest up to Ordinal
	Time    time.Time // when the follower got there, or the ordinal's agreed timestamp if that is later
}

// AcknowledgeRollback declares that the program has handled Status.Rollback; see Config.HoldRollback.
func (f *Follower) AcknowledgeRollback() { f.running.AcknowledgeRollback() }

// Status returns the follower's progress.
func (f *Follower) Status() Status {
	r := f.running.Status()
	r.Cluster = *f.book.Reachable(&r.Cluster)
	s := Status{Cluster: r.Cluster, Known: r.Certified, Sender: int(r.Sender), Verified: f.running.Verified()}
	s.Applied, s.Digest = f.running.Position()
	s.Database = database.ReportOf(f.app)
	s.Rollback = (*Position)(f.running.Rollback())
	s.Fetched, s.Blocks, s.Received = r.Transfer.Done, r.Transfer.Blocks, r.Received
	for id := range r.Liars.All() {
		s.Liars = append(s.Liars, int(id))
	}
	for i, why := range r.Why[:min(len(r.Why), len(r.Cluster.Replicas))] {
		s.Replicas = append(s.Replicas,
			client.Status{ID: i + 1, Address: r.Cluster.Replicas[i].ClientAddress, Connected: why == "", Why: why})
	}
	return s
}

// Done returns a channel that is closed when the follower has stopped; Err returns the reason. Close is still required.
func (f *Follower) Done() <-chan struct{} { return f.running.Done() }

// Err returns nil while the follower runs. Afterwards it returns one of this package's errors, or an error of the
// application or the disk.
func (f *Follower) Err() error { return f.running.Err() }

// Close stops the follower, waits for the application's last call to return, and removes the temporary checkpoints.
// It also waits up to 2 s to fetch the epochs that Config.OnChange has not received.
func (f *Follower) Close() (err error) {
	f.closed.Do(func() {
		err = f.running.Close()
		f.dialing <- struct{}{}
		defer func() { <-f.dialing }()
		if f.client != nil {
			err = errors.Join(err, f.client.Close())
		}
	})
	return err
}
