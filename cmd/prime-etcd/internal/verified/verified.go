// Package verified is a front's copy of the store: a follower that believes no single replica, and the way of the
// front's requests into the order.
package verified

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	etcderrors "go.etcd.io/etcd/server/v3/etcdserver/errors"
	"google.golang.org/protobuf/proto"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Store is a running copy. Its methods may be called by many goroutines at once.
type Store struct {
	cfg      follow.Config
	dir      string
	store    *store.Store
	follower *follow.Follower
	sender   *sender
	clock    *calendar
	draining atomic.Bool // see StopServing
	rollback rollback
	large    chan struct{} // a token for each request that is under way in parts
	writes   *admission

	stopwatches stopwatches
	admitted    atomic.Pointer[[][32]byte] // the clients of the newest known configuration

	life    context.Context
	end     context.CancelCauseFunc
	running sync.WaitGroup
	closing sync.Once
}

// Start starts a copy and returns at once. It keeps temporary files in a directory that it creates in cfg.Dir, and
// resumes from cfg.DataDir.
func Start(cfg follow.Config) (*Store, error) { return start(cfg, time.Now) }

// start is Start with a wall clock.
func start(cfg follow.Config, wall func() time.Time) (*Store, error) {
	if err := store.CheckCluster(cfg.Cluster, config.ClusterFile); err != nil {
		return nil, err
	}
	if len(cfg.Key) != ed25519.PrivateKeySize {
		return nil, errors.New("no key: a frontend needs an Ed25519 key")
	}
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	dir, err := vfs.MkdirTemp(cfg.Dir, "prime-etcd-")
	if err != nil {
		return nil, err
	}
	s := &Store{cfg: cfg, dir: dir, large: make(chan struct{}, store.PartsAtOnce/2), writes: newAdmission()}
	s.writes.rate.Store(int64(cfg.Cluster.Rates().Origin))
	s.life, s.end = context.WithCancelCause(context.Background())
	s.sender = newSender(s)
	s.rollback.skip, s.rollback.wake = make(chan struct{}, 1), make(chan struct{}, 1)
	s.rollback.checking, s.rollback.sinceLoss = make(chan struct{}, 1), newEpochSearch()
	s.rollback.note(cfg.Cluster)
	s.admitted.Store(&cfg.Cluster.Clients)
	s.store, err = store.Open(store.Options{Dir: dir, Log: cfg.Log, Cluster: cfg.Cluster.ID, Waiting: s.sender.waiting,
		Damaged: s.end})
	if err != nil {
		return nil, errors.Join(err, vfs.RemoveAll(dir))
	}
	s.clock = &calendar{wall: wall, ordered: s.store.Time, monotonic: clock.NewReal()}
	cfg.Dir, cfg.OnChange, cfg.HoldRollback = dir, s.changed, true
	cfg.SkipEpochs = true // changed must run before the follower enters the epoch
	if s.follower, err = follow.Start(cfg, s.store); err != nil {
		return nil, errors.Join(err, s.store.Close(), vfs.RemoveAll(dir))
	}
	s.running.Go(s.sender.run)
	s.running.Go(s.searchGaps)
	s.running.Go(func() { s.rollback.sinceLoss.run(s.life, s.epochsSince) })
	s.running.Go(s.checkEpochs)
	s.running.Go(s.measureLeases)
	s.running.Go(s.driveCompactions)
	s.running.Go(func() { s.keepTime(s.Serving, s.sender.tick) })
	s.running.Go(func() {
		select {
		case <-s.follower.Done():
			s.end(s.follower.Err())
		case <-s.life.Done():
		}
	})
	return s, nil
}

// changed ends the copy if operators have let replicas write: its clients could no longer believe it.
func (s *Store) changed(c config.Cluster) {
	s.sender.follow(c)
	s.writes.rate.Store(int64(c.Rates().Origin))
	s.rollback.note(c)
	s.admitted.Store(&c.Clients)
	s.store.NotifyRights()
	if s.cfg.OnChange != nil {
		s.cfg.OnChange(c)
	}
	if err := store.CheckCluster(c, config.ClusterFile); err != nil {
		s.end(fmt.Errorf("epoch %d: %w", c.Epoch, err))
	}
}

// View is the store as it is now. Take it anew for each request, after the barrier.
func (s *Store) View() *store.View { return s.store.View() }

// Barrier returns when the copy has everything that any client was told before the call. After a restore, it also
// raises the revision first.
func (s *Store) Barrier(ctx context.Context) error {
	if err := s.follower.Barrier(ctx); err != nil {
		return err
	}
	return s.raiseIfRolledBack(ctx)
}

// Status is where the follower is.
func (s *Store) Status() follow.Status { return s.follower.Status() }

// Key is the front's.
func (s *Store) Key() ed25519.PrivateKey { return s.cfg.Key }

// Dir is a folder for temporary files, which Close removes.
func (s *Store) Dir() string { return s.dir }

// Export writes the copy as a database of etcd.
func (s *Store) Export(path string) error { return s.store.Export(path) }

// Done is closed when the copy has ended; Err says why. Close it all the same.
func (s *Store) Done() <-chan struct{} { return s.life.Done() }

// Err is nil while the copy runs. Then it is mostly one of package follow's.
func (s *Store) Err() error { return context.Cause(s.life) }

// Close ends the copy and removes its temporary files. The outcome of requests under way is unknown.
func (s *Store) Close() (err error) {
	s.closing.Do(func() {
		s.end(follow.ErrClosed)
		s.running.Wait()
		err = errors.Join(s.follower.Close(), s.store.Close(), vfs.RemoveAll(s.dir))
	})
	return err
}

// noTimeout is a timeout that never expires, also if waiting times are added to it.
const noTimeout = math.MaxInt64 / 2

// Do is DoWithin without a timeout.
func (s *Store) Do(ctx context.Context, r *pb.InternalRaftRequest) (proto.Message, error) {
	return s.DoWithin(ctx, r, noTimeout)
}

// DoWithin has a request ordered, and returns what the copy made of it. The timeout applies to each of its parts.
// Errors are etcd's, or that of ctx. With that one and with etcd's ErrTimeout the outcome is unknown. With
// ErrTooManyRequests, the request was not executed.
func (s *Store) DoWithin(ctx context.Context, r *pb.InternalRaftRequest, timeout time.Duration) (proto.Message, error) {
	request, err := s.View().Limits().Etcd(r)
	if err != nil {
		return nil, err
	}
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := s.raiseIfRolledBack(limited); limited.Err() != nil {
		return nil, cmp.Or(ctx.Err(), etcderrors.ErrTimeout)
	} else if err != nil {
		return nil, err
	}
	if r.LeaseGrant != nil {
		return s.executeParts(ctx, request, forLeases, s.sender.room(), timeout, nil)
	}
	return s.write(ctx, request, timeout)
}

// Renew gives a lease its time again, and returns how many seconds of it are left.
func (s *Store) Renew(ctx context.Context, user string, id int64) (ttl int64, err error) {
	begun := time.Now()
	response, err := s.execute(ctx, store.Renew(user, id), forLeases)
	if err != nil {
		return 0, err
	}
	return max(1, response.(*pb.LeaseKeepAliveResponse).TTL-int64(time.Since(begun)/time.Second)), nil
}

// SetQuota changes how many bytes the store may have.
func (s *Store) SetQuota(ctx context.Context, user string, bytes int64) error {
	_, err := s.execute(ctx, store.SetQuota(user, bytes), ordinary)
	return err
}

// importPartSeconds is how long one update of an import may take at limits.origin_rate.
const importPartSeconds = 5

// Import brings what etcdctl snapshot save wrote into a store that is empty. It raises the revision, unless
// keepRevisions is set. progress may be nil.
func (s *Store) Import(ctx context.Context, path string, keepRevisions bool,
	progress func(done, total int64)) (store.Imported, error) {
	const override = "add --keep-revisions and then run prime-etcd bump-revision, which ends the imported leases"
	raise := func(old int64) (int64, error) {
		if err := s.checkRevision(old, override); err != nil {
			return 0, err
		}
		return s.store.RaisedImport(old, s.clock.wall())
	}
	if keepRevisions {
		raise = nil
	} else if err := s.checkClock(ctx, override); err != nil {
		return store.Imported{}, fmt.Errorf("cannot raise the revision: %w", err)
	}
	id, size := rand.Uint64(), s.sender.room()
	if rate := s.writes.rate.Load(); rate > 0 {
		size = int(min(int64(size), rate*importPartSeconds))
	}
	// The store gives an import up after a minute without a step, and a part is no step.
	keepAlive := func(int) { _, _ = s.execute(ctx, store.EmptyLoad(id), ordinary) } // the next step reports a failure
	imported, err := store.ReadSnapshot(path, id, size, raise, func(r store.Request, done, total int64) error {
		_, err := s.executeParts(ctx, r, ordinary, size, noTimeout, keepAlive)
		if err == nil && progress != nil {
			progress(done, total)
		}
		return err
	})
	if err == nil { // the import has replaced the revision
		s.follower.AcknowledgeRollback()
	}
	return imported, err
}
