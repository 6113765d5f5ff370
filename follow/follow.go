// Package follow runs a cluster's application beside its clients, without a vote. A follower believes no single
// replica: it applies what f+1 vouch for. After Barrier, reading the application's own data is linearizable, and
// nothing is ordered for it.
//
//	cfg, err := follow.Load("cluster.toml", "reader.key")
//	f, err := follow.Open(ctx, cfg, store) // store is the app.Application that the replicas run
//	defer f.Close()
//	err = f.Barrier(ctx)
//	value := store.Get("breaker/7")
//
// The follower calls Deliver and Restore from one goroutine, while the program reads from others: the application
// needs a lock of its own. The key has to be one of the cluster's readers. See docs/develop/reads.md.
package follow

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/rpc/reader"
)

// Why a follower ends.
var (
	// ErrClosed says that it has been closed.
	ErrClosed error = reader.ErrClosed
	// ErrNotReader says that its key is not among the cluster's readers, or not any more.
	ErrNotReader error = reader.ErrNotReader
	// ErrGivenUp says that the cluster has begun anew, or that survivors have gone on without updates that the
	// application has. Open another follower, with an empty application and with Status().Cluster.
	ErrGivenUp error = reader.ErrGivenUp
	// ErrRecordsGone says that the replicas have forgotten records which an application without snapshots needs.
	ErrRecordsGone error = delivery.ErrRecordsGone
)

// Config is what a follower is made with.
type Config struct {
	Cluster config.Cluster     // of the epoch that runs, or of an earlier one
	Key     ed25519.PrivateKey // one of the cluster's readers; for Submit one of its clients, too
	// Dir is where checkpoints are kept while the follower runs, in a folder of their own; it needs room for three.
	// Empty: the system's folder for temporary files.
	Dir string
	// Stateless is for applications that only look at the stream. They begin after the newest stable checkpoint, are
	// given no state, and miss records after an absence. Other applications without snapshots begin with ordinal 1.
	Stateless bool

	// OnJump is told when the stream goes on after a checkpoint, by the goroutine that calls Deliver. It may be nil.
	OnJump func(ordinal uint64)
	// OnChange is told each later configuration: write Encode into cluster.toml, so that the next start knows it. It
	// may be nil, and must not call Close.
	OnChange func(config.Cluster)
	Log      *slog.Logger // nil: none
}

// Load reads a cluster.toml, and a file with the reader's private key (PEM, PKCS #8, mode 0600).
func Load(clusterFile, keyFile string) (cfg Config, err error) {
	if cfg.Cluster, err = config.LoadCluster(clusterFile); err == nil {
		cfg.Key, err = config.ReadKey(keyFile)
	}
	return cfg, err
}

// Follower is a running follower. Its methods may be called by many goroutines at once.
type Follower struct {
	running *reader.Follower
	cfg     Config
	dialing chan struct{} // has a token while somebody makes or closes client
	client  *client.Client
	closed  sync.Once
}

// Open starts a follower, and returns when the application has everything that any client was told before. The context
// bounds only Open itself; a large state takes its time.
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

// Start is Open without the wait, for a program that wants to show progress meanwhile.
func Start(cfg Config, a app.Application) (*Follower, error) {
	if a == nil {
		return nil, errors.New("follow: the application is nil: pass the app.Application that the replicas run")
	}
	if len(cfg.Key) != ed25519.PrivateKeySize {
		return nil, errors.New("follow: no key: an Ed25519 key is needed")
	}
	running, err := reader.Follow(reader.FollowerOptions{App: a, Dir: cfg.Dir, Stateless: cfg.Stateless,
		OnJump:  cfg.OnJump,
		Options: reader.Options{Cluster: cfg.Cluster, Key: cfg.Key, OnChange: cfg.OnChange, Log: cfg.Log}})
	if err != nil {
		return nil, fmt.Errorf("follow: %w", err)
	}
	return &Follower{running: running, cfg: cfg, dialing: make(chan struct{}, 1)}, nil
}

// Barrier returns when the application has everything that any client was told before the call. It takes one round
// trip to 2f+k+1 replicas, which all who wait share. Errors: that of Err, or of ctx, which alone bounds the wait.
func (f *Follower) Barrier(ctx context.Context) error { return f.running.Barrier(ctx) }

// Submit submits an update as client.Client does, under the follower's key, and returns when f+1 replicas say the same
// result and the application has the update, too. With a result, an error says that only the second has failed.
func (f *Follower) Submit(ctx context.Context, payload []byte, opts ...client.Option) (client.Result, error) {
	c, err := f.dial(ctx)
	if err != nil {
		return client.Result{}, err
	}
	result, err := c.Submit(ctx, payload, opts...)
	if err != nil {
		return result, err
	}
	return result, f.running.Reach(ctx, result.Epoch, result.Ordinal)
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
	cfg := client.FromCluster(f.running.Status().Cluster, f.cfg.Key)
	cfg.Log = f.cfg.Log
	f.client, err = client.Dial(ctx, cfg)
	return f.client, err
}

// Status is where a follower is.
type Status struct {
	Cluster  config.Cluster // the newest configuration that it knows
	Applied  uint64         // the last ordinal whose effect the application has
	Digest   [32]byte       // of the stream up to it; see app.Chain
	Known    uint64         // an ordinal that f+1 replicas have vouched for; the cluster may be further
	Sender   int            // the replica that is asked for records; 0: none is
	Liars    []int          // replicas that have sent wrong records in this epoch
	Replicas []client.Status
	// Fetched of the Blocks of the last checkpoint that was needed are here; both are 0 if none was.
	Fetched, Blocks int
}

// Status says where the follower is.
func (f *Follower) Status() Status {
	r := f.running.Status()
	s := Status{Cluster: r.Cluster, Known: r.Certified, Sender: int(r.Sender)}
	s.Applied, s.Digest = f.running.Position()
	s.Fetched, s.Blocks = r.Transfer.Done, r.Transfer.Blocks
	for id := range r.Liars.All() {
		s.Liars = append(s.Liars, int(id))
	}
	for i, why := range r.Why[:min(len(r.Why), len(r.Cluster.Replicas))] {
		s.Replicas = append(s.Replicas,
			client.Status{ID: i + 1, Address: r.Cluster.Replicas[i].ClientAddress, Connected: why == "", Why: why})
	}
	return s
}

// Done is closed when the follower has ended; Err says why. Close it all the same.
func (f *Follower) Done() <-chan struct{} { return f.running.Done() }

// Err is nil while the follower runs. Then it is one of this package's errors, or what the application or the disk
// failed with.
func (f *Follower) Err() error { return f.running.Err() }

// Close ends the follower, waits until the application has returned from its last call, and removes the checkpoints.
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
