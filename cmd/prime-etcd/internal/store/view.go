package store

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/pkg/v3/traceutil"
	"go.etcd.io/etcd/server/v3/auth"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3alarm"
	"go.etcd.io/etcd/server/v3/etcdserver/apply"
	etcdtxn "go.etcd.io/etcd/server/v3/etcdserver/txn"
	"go.etcd.io/etcd/server/v3/lease"
	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/primebft/prime/cmd/prime-etcd/internal/segments"
	"github.com/primebft/prime/cmd/prime-etcd/internal/watch"
)

// quiet is the log of etcd's packages. They would end the process by it, and note whatever clients get wrong.
var quiet = zap.NewNop().WithOptions(zap.WithFatalHook(zapcore.WriteThenPanic))

// View is etcd's store, for fronts to read while the state machine writes. Any goroutine may use it.
type View struct {
	KV   *watch.Feed    // nil at replicas; nobody but the state machine may write
	Auth auth.AuthStore // likewise
	// Replaced is closed when the store goes on with another view: after a checkpoint, an import or a panic. This one
	// can still be read, and its watchers get no more.
	Replaced <-chan struct{}

	replaced    chan struct{}
	backend     *segments.Backend
	kv          *guardedKV
	compacted   *compactedKV
	permissions permissionCache
	leases      *lessor
	alarms      *v3alarm.AlarmStore
	applier     apply.UberApplier
	store       *Store
	hashes      hashes
}

// newView builds etcd's index and caches.
func (s *Store) newView(b *segments.Backend, grants []grant) *View {
	v := &View{replaced: make(chan struct{}), backend: b, leases: newLessor(grants), store: s}
	v.Replaced, v.leases.counts = v.replaced, &s.leaseCounts
	b.Index(func(b backend.Backend) {
		if s.o.Waiting == nil {
			v.compacted = newCompactedKV(v, mvcc.NewStore(quiet, b, v.leases, mvcc.StoreConfig{}))
			v.kv = &guardedKV{KV: v.compacted}
			return
		}
		watchable := mvcc.New(quiet, b, v.leases, mvcc.StoreConfig{})
		v.compacted = newCompactedKV(v, watchable)
		v.KV = watch.NewFeed(struct {
			mvcc.KV
			mvcc.Watchable
		}{v.compacted, watchable})
		v.leases.SetRangeDeleter(func() lease.TxnDelete { return v.KV.Write(traceutil.Get(context.Background())) })
		v.kv = &guardedKV{KV: v.KV}
	})
	// mvcc remembers the hashes of the ten newest compactions, which here have seen no values. These keep them out.
	for i := range int64(rememberedHashes) {
		v.kv.HashStorage().Store(mvcc.KeyValueHash{Revision: math.MaxInt64 - i})
	}
	v.Auth, v.alarms, v.applier = newApplier(b, v.kv, v.leases)
	return v
}

// newApplier builds the part of etcd that executes requests.
func newApplier(b backend.Backend, kv mvcc.KV, leases lease.Lessor) (
	auth.AuthStore, *v3alarm.AlarmStore, apply.UberApplier,
) {
	tokens, _ := auth.NewTokenProvider(quiet, "", nil, 0) // none: fronts make tokens
	users := auth.NewAuthStore(quiet, schema.NewAuthBackend(quiet, b), tokens, 0)
	alarms, _ := v3alarm.NewAlarmStore(quiet, schema.NewAlarmBackend(quiet, b)) // it reads what it has written
	return users, alarms, apply.NewUberApplier(apply.ApplierOptions{
		Logger: quiet, KV: kv, AlarmStore: alarms, AuthStore: users, Lessor: leases, Backend: b,
		Cluster: membership.NewCluster(quiet), RaftStatus: noRaft{}, WarningApplyDuration: math.MaxInt64,
		QuotaBackendBytesCfg: -1, // its quota writes first and refuses then
	})
}

// noRaft leaves the headers of responses for fronts to fill.
type noRaft struct{}

func (noRaft) MemberID() types.ID     { return 0 }
func (noRaft) Leader() types.ID       { return 0 }
func (noRaft) CommittedIndex() uint64 { return 0 }
func (noRaft) AppliedIndex() uint64   { return 0 }
func (noRaft) Term() uint64           { return 0 }

// Lessor is the leases as etcd's checks want them. Nobody but the state machine may change them.
func (v *View) Lessor() lease.Lessor { return v.leases }

// Lease is a lease, with its keys if they are wanted.
func (v *View) Lease(id int64, keys bool) (Lease, bool) { return v.leases.lease(id, keys) }

// Leases is the ids of all, in the order in which they end.
func (v *View) Leases() (ids []int64) {
	all := v.leases.grants()
	slices.SortStableFunc(all, func(a, b grant) int { return cmp.Compare(a.deadline, b.deadline) })
	for _, g := range all {
		ids = append(ids, g.id)
	}
	return ids
}

// NextDeadline is when the next lease ends; false if there is none.
func (v *View) NextDeadline() (time.Time, bool) {
	g, count := v.leases.first()
	return time.UnixMilli(g.deadline), count > 0
}

// History is the revisions that there are now.
func (v *View) History() *segments.State { return v.backend.Revisions() }

// ReadTxn executes a transaction that only reads, within the limits of one that is ordered.
func (v *View) ReadTxn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	b := v.newBudget()
	if err := v.chargeRanges(b, r); err != nil {
		return nil, err
	}
	if err := v.checkCompares(b, r); err != nil {
		return nil, err
	}
	kv := &guardedKV{KV: v.kv.KV}
	response, _, err := etcdtxn.Txn(ctx, quiet, r, false, kv, v.leases, false)
	if err == nil && kv.cutShort() {
		return nil, errResponse
	}
	return response, err
}

// Password is the hash of a user's; nil if there is none.
func (v *View) Password(user string) []byte {
	return schema.NewAuthBackend(quiet, v.backend).GetUser(user).GetPassword()
}

// LongestStep is how far ordered time may go at once, so that all of it counts against every lease.
func (v *View) LongestStep() time.Duration {
	return time.Duration(v.leases.shortest()/2) * time.Millisecond
}

// Alarms is those that are active.
func (v *View) Alarms() []*pb.AlarmMember { return v.alarms.Get(pb.AlarmType_NONE) }

// Size is the bytes that revisions and leases take, and that they may take.
func (v *View) Size() (stored, quota int64) {
	_, leases := v.leases.first()
	return v.backend.Size() + int64(leases)*leaseBytes, v.store.quota.Load()
}

// HashKV is etcd's hash of the revisions up to one, and the current revision.
func (v *View) HashKV(revision int64) (mvcc.KeyValueHash, int64, error) {
	if revision > v.kv.Rev() {
		return mvcc.KeyValueHash{}, v.kv.Rev(), mvcc.ErrFutureRev
	}
	if get := v.hashes.of(revision); get != nil {
		return get(), v.kv.Rev(), nil
	}
	if !v.store.Compacting() {
		return v.kv.HashStorage().HashByRev(revision)
	}
	read := v.kv.Read(mvcc.ConcurrentReadTxMode, traceutil.Get(context.Background()))
	compacted, current, history := read.FirstRev(), read.Rev(), v.History()
	read.End()
	if revision = cmp.Or(revision, current); revision < compacted {
		return mvcc.KeyValueHash{}, 0, mvcc.ErrCompacted
	}
	hash := history.Hash(compacted, revision, false)
	return mvcc.KeyValueHash{Hash: hash, CompactRevision: compacted, Revision: revision}, current, nil
}

// Hash is a hash of all that is stored but for leases, and the current revision.
func (v *View) Hash() (uint32, int64, error) { return v.kv.HashStorage().Hash() }
