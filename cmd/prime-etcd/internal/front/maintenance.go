package front

import (
	"context"
	"crypto/sha256"
	"io"
	"os"
	"path/filepath"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/api/v3/version"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/internal/sys/vfs"
)

// storageVersion is what etcd calls the version of its cluster and of its files, snapshots among them.
var storageVersion = version.Cluster(version.Version) + ".0"

// blobBytes is the size of the parts of a snapshot.
const blobBytes = 32 << 10

// slowestSnapshot is the average rate, in bytes per second, that a client must reach to keep its snapshot slot.
const slowestSnapshot = 128 << 10

type maintenanceService struct {
	pb.UnimplementedMaintenanceServer
	s *Server
}

// Status answers without a quorum, too. A front that has one calls itself the leader: tools look for the leader among
// the endpoints, and a follower is not told which replica leads.
func (m maintenanceService) Status(ctx context.Context, _ *pb.StatusRequest) (answer *pb.StatusResponse, err error) {
	s := m.s
	err = s.read(ctx, serializable, anyUser, func(v *store.View) error {
		now := s.standing.now()
		stored, quota := v.Size()
		stored = max(stored, 1) // etcd never reports 0, and etcdctl divides by the size
		answer = &pb.StatusResponse{
			Header: s.header(v.KV.Rev()), Version: version.Version, StorageVersion: storageVersion,
			DbSize: stored, DbSizeInUse: stored, DbSizeQuota: quota, DowngradeInfo: &pb.DowngradeInfo{},
			RaftIndex: max(now.Known, now.Applied), RaftAppliedIndex: now.Applied, RaftTerm: uint64(now.Cluster.Epoch),
		}
		if s.leads() {
			answer.Leader = s.memberID
		} else {
			answer.Errors = append(answer.Errors, rpctypes.ErrNoLeader.Error())
		}
		for _, alarm := range v.Alarms() {
			answer.Errors = append(answer.Errors, alarm.String())
		}
		if warning := s.store.ClockWarning(); warning != "" {
			answer.Errors = append(answer.Errors, warning)
		}
		return nil
	})
	return answer, err
}

func (m maintenanceService) Alarm(ctx context.Context, r *pb.AlarmRequest) (answer *pb.AlarmResponse, err error) {
	if r.Action != pb.AlarmRequest_GET {
		return submit[*pb.AlarmResponse](ctx, m.s, &pb.InternalRaftRequest{Alarm: r})
	}
	err = m.s.read(ctx, linearizable, anyUser, func(v *store.View) error {
		err := m.s.checkWrites()
		if err != nil { // etcd orders this call, and etcdctl endpoint health relies on that
			return status.Error(codes.Unavailable, "prime-etcd: "+err.Error())
		}
		answer = &pb.AlarmResponse{Header: m.s.header(v.KV.Rev())}
		for _, alarm := range v.Alarms() {
			if r.Alarm == pb.AlarmType_NONE || r.Alarm == alarm.Alarm {
				answer.Alarms = append(answer.Alarms, alarm)
			}
		}
		return nil
	})
	return answer, err
}

// Defragment only waits for the compaction in progress, which gives space back.
func (m maintenanceService) Defragment(ctx context.Context, _ *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	err := m.s.read(ctx, serializable, rootOnly, nil)
	if err == nil {
		err = m.s.store.AwaitCompaction(ctx)
	}
	return &pb.DefragmentResponse{Header: m.s.fill(nil)}, err
}

func (m maintenanceService) Hash(ctx context.Context, _ *pb.HashRequest) (answer *pb.HashResponse, err error) {
	err = m.s.read(ctx, linearizable, rootOnly, func(v *store.View) error {
		return m.s.inTurn(ctx, m.s.upkeep.hashes, func() error {
			hash, revision, err := v.Hash()
			answer = &pb.HashResponse{Header: m.s.header(revision), Hash: hash}
			return err
		})
	})
	return answer, err
}

func (m maintenanceService) HashKV(ctx context.Context, r *pb.HashKVRequest) (answer *pb.HashKVResponse, err error) {
	err = m.s.read(ctx, linearizable, rootOnly, func(v *store.View) error {
		return m.s.inTurn(ctx, m.s.upkeep.hashes, func() error {
			h, revision, err := v.HashKV(r.Revision)
			answer = &pb.HashKVResponse{Header: m.s.header(revision), Hash: h.Hash, HashRevision: h.Revision,
				CompactRevision: h.CompactRevision}
			return err
		})
	})
	return answer, err
}

// Snapshot sends a file that etcd restores, and then its SHA-256.
func (m maintenanceService) Snapshot(_ *pb.SnapshotRequest, client pb.Maintenance_SnapshotServer) error {
	if err := m.s.read(client.Context(), linearizable, rootOnly, nil); err != nil {
		return err
	}
	return m.s.snapshots.do(client.Context(), func() error {
		dir, err := vfs.MkdirTemp(m.s.store.Dir(), "snapshot-")
		if err != nil {
			return err
		}
		defer vfs.RemoveAll(dir)
		path := filepath.Join(dir, "db")
		if err := m.s.store.Export(path); err != nil {
			return err
		}
		return m.sendFile(path, client)
	})
}

// sendFile ends the call if the client loses its rights, stops reading for the timeout, or falls that far behind the
// slowest rate.
func (m maintenanceService) sendFile(path string, client pb.Maintenance_SnapshotServer) error {
	timeout := m.s.upkeep.sendTimeout
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	sum, due := sha256.New(), time.Now().Add(timeout)
	send := func(r *pb.SnapshotResponse) error {
		if err := m.s.recheck(client.Context(), rootOnly, nil); err != nil {
			return err
		}
		due = due.Add(time.Second * blobBytes / slowestSnapshot)
		return sendWithin(min(timeout, time.Until(due)), client.Send, r)
	}
	for left := info.Size(); left > 0; {
		blob := make([]byte, min(left, blobBytes))
		if _, err := io.ReadFull(f, blob); err != nil {
			return err
		}
		sum.Write(blob)
		left -= int64(len(blob))
		err := send(&pb.SnapshotResponse{RemainingBytes: uint64(left), Blob: blob, Version: storageVersion})
		if err != nil {
			return err
		}
	}
	return send(&pb.SnapshotResponse{Blob: sum.Sum(nil), Version: storageVersion})
}

func (maintenanceService) MoveLeader(context.Context, *pb.MoveLeaderRequest) (*pb.MoveLeaderResponse, error) {
	return nil, refuse("MoveLeader", "the replicas replace a slow leader automatically, and clients cannot "+
		"choose the leader")
}

func (maintenanceService) Downgrade(context.Context, *pb.DowngradeRequest) (*pb.DowngradeResponse, error) {
	return nil, refuse("Downgrade", "its state is not tied to an etcd version; "+
		"to migrate to etcd, restore a snapshot there")
}
