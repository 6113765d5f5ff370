package pauses

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/primebft/prime"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/manage"
)

// procedures run in this order, on one cluster.
var procedures = []struct {
	name string
	run  func(*site)
}{
	{"upgrade", upgrade},
	{"add a frontend", addFrontend},
	{"revoke a frontend", revokeFrontend},
	{"quota, limits and compaction", compact},
	{"back up", backUp},
	{"restart the replicas", restartReplicas},
	{"restart the frontends", restartFrontends},
	{"replace a replica", replaceLeader},
	{"rejuvenate a replica", rejuvenateLeader},
}

func TestClientsDoNotNoticeRoutineOperations(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	synctest.Test(t, func(t *testing.T) {
		<-time.After(30 * 365 * 24 * time.Hour) // virtual time starts in 2000, which replicas take for a wrong clock
		s := newSite(t)
		w := newWorkload(s)
		for _, p := range procedures {
			s.log.Info("PROCEDURE: " + p.name)
			slowest, err := w.during(func() {
				p.run(s)
				s.awaitReplicas()
			})
			if err != nil {
				t.Fatalf("%s: %v", p.name, err)
			}
			t.Logf("%s: the slowest write took %v", p.name, slowest.Round(time.Millisecond))
		}

		// The loss of the quorum is no routine operation.
		s.replicas[0].stop()
		s.replicas[1].stop()
		// A probe begins within 2 s of the last reply. It takes up to 4 s for each 100 ms of the round trip.
		lost, limit := time.Now(), roundTrip+2*time.Second+40*roundTrip
		if _, err := w.nextEvents(); !errors.Is(err, rpctypes.ErrGRPCNoLeader) || time.Since(lost) > limit {
			t.Errorf("%v after the loss of the quorum, the watch gets %v", time.Since(lost), err)
		}
	})
}

func upgrade(s *site) {
	s.change(config.Edits{Settings: []string{fmt.Sprint("rules=", config.NewestRules),
		fmt.Sprint("application_version=", store.NewestVersion)}})
}

func addFrontend(s *site) {
	f := &s.fronts[2]
	s.change(config.Edits{AddClients: f.keys(), AddReaders: f.keys()})
	s.serve(f)
}

func revokeFrontend(s *site) {
	f := &s.fronts[2]
	s.change(config.Edits{RemoveClients: f.keys(), RemoveReaders: f.keys()})
	select {
	case <-f.store.Done():
		f.stop()
	case <-s.ctx.Done():
		s.t.Fatal("the revoked frontend keeps running")
	}
}

func compact(s *site) {
	f := s.fronts[0]
	revision := f.store.View().KV.Rev()
	s.check(f.store.SetQuota(s.ctx, "root", 8<<30))
	s.check(f.store.SetLimits(s.ctx, "root", store.Limits{RequestBytes: 4 << 20, TxnOps: 1024}))
	_, err := s.client(f).Compact(s.ctx, revision, clientv3.WithCompactPhysical())
	s.check(err)
}

func backUp(s *site) {
	key := client.NewKey()
	s.change(config.Edits{AddReaders: [][32]byte{client.PublicKey(key)}})
	_, err := s.manager.Backup(s.ctx, root+"/monday.backup", manage.BackupOptions{Key: key})
	s.check(err)
}

func restartReplicas(s *site) {
	for i := range s.replicas {
		s.replicas[i].stop()
		s.start(&s.replicas[i])
		s.awaitReplicas()
	}
}

func restartFrontends(s *site) {
	for i := range 2 {
		s.fronts[i].stop()
		s.serve(&s.fronts[i])
		<-time.After(5 * time.Second) // the client's back-off
	}
}

func replaceLeader(s *site) {
	id := s.replicas[0].Status().Leader
	r := &s.replicas[id-1]
	r.stop()
	r.dir, r.storeDir = root+"/new", s.t.TempDir()
	public, _, err := config.Keygen(r.dir, addresses(id, 5))
	s.check(err)
	s.change(config.Edits{Replace: []config.Replica{public}})
	<-time.After(10 * time.Second) // the operator copies the files
	_, err = config.JoinRunning(r.dir, s.cluster, s.node)
	s.check(errors.Join(err, manage.InstallOperators(r.dir, s.operators())))
	s.start(r)
}

func rejuvenateLeader(s *site) {
	r := &s.replicas[s.replicas[0].Status().Leader-1]
	r.stop()
	cfg, err := prime.LoadConfig(r.dir)
	s.check(errors.Join(err, prime.Forget(cfg, "rejuvenation")))
	s.start(r)
	s.cluster.Epoch++
}

// workload is a client that requires a leader in all calls. It has one lease and one watch throughout.
type workload struct {
	*clientv3.Client
	ctx      context.Context
	lease    clientv3.LeaseID
	renewals <-chan *clientv3.LeaseKeepAliveResponse
	watch    pb.Watch_WatchClient
	seen     int64 // the revision of the last event
	written  int
}

func newWorkload(s *site) *workload {
	w := &workload{Client: s.client(s.fronts[:2]...), ctx: clientv3.WithRequireLeader(s.ctx)}
	lease, err := w.Grant(w.ctx, 15) // as for the endpoints of Kubernetes' API servers
	s.check(err)
	w.lease = lease.ID
	s.check(w.openWatch())
	w.renewals, err = w.KeepAlive(w.ctx, w.lease)
	s.check(err)
	return w
}

// during writes and reads while a procedure runs. It returns the longest latency of a write, and the first failures.
func (w *workload) during(procedure func()) (slowest time.Duration, err error) {
	var running sync.WaitGroup
	var writing, reading error
	ctx, stop := context.WithCancel(w.ctx)
	defer stop()
	running.Go(func() {
		for writing == nil && ctx.Err() == nil {
			began := time.Now()
			writing = w.write()
			slowest = max(slowest, time.Since(began))
		}
	})
	running.Go(func() {
		for ; reading == nil && ctx.Err() == nil; <-time.After(roundTrip) {
			reading = w.checkLeader()
		}
	})
	procedure()
	stop()
	running.Wait()
	return slowest, errors.Join(writing, reading)
}

// write checks that a write with the lease succeeds, and that it is the next event of the watch.
func (w *workload) write() error {
	w.written++
	value := strconv.Itoa(w.written)
	if _, err := w.Put(w.ctx, "counter", value, clientv3.WithLease(w.lease)); err != nil {
		return fmt.Errorf("write %s: %w", value, err)
	}
	if events, err := w.nextEvents(); len(events) != 1 || string(events[0].Kv.Value) != value {
		return fmt.Errorf("after write %s, the watch gets %v: %v", value, events, err)
	}
	return nil
}

// openWatch uses gRPC directly, because the watches of clientv3 wait on a global channel, which stops virtual time.
func (w *workload) openWatch() (err error) {
	if w.watch, err = pb.NewWatchClient(w.ActiveConnection()).Watch(w.ctx, grpc.WaitForReady(true)); err != nil {
		return err
	}
	// Recv reports why a stream has failed.
	_ = w.watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: []byte("counter"), StartRevision: w.seen + 1}}})
	return nil
}

// nextEvents returns the watch's next events. It resumes the watch only if its frontend has stopped.
func (w *workload) nextEvents() ([]*mvccpb.Event, error) {
	for {
		r, err := w.watch.Recv()
		switch {
		case errors.Is(err, rpctypes.ErrGRPCStopped):
			err = w.openWatch()
		case r.GetCanceled():
			err = fmt.Errorf("the watch is canceled: %v", r)
		case len(r.GetEvents()) > 0:
			w.seen = r.Events[len(r.Events)-1].Kv.ModRevision
			return r.Events, nil
		}
		if err != nil {
			return nil, err
		}
	}
}

// checkLeader checks that a new call is admitted, and that the lease is still being renewed.
func (w *workload) checkLeader() error {
	select {
	case _, open := <-w.renewals:
		if !open {
			return errors.New("the renewals of the lease have ended")
		}
	default:
	}
	// Unlike Get, a transaction is not retried by the client.
	_, err := w.Txn(w.ctx).Then(clientv3.OpGet("counter", clientv3.WithSerializable())).Commit()
	return err
}
