package store

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"log/slog"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/auth"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.etcd.io/etcd/server/v3/etcdserver/apply"
	etcderrors "go.etcd.io/etcd/server/v3/etcdserver/errors"
	"go.etcd.io/etcd/server/v3/lease"
	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/primebft/prime/cmd/prime-etcd/internal/codec"
)

// Limits that depend on the state.
const (
	compareBytes = 64 << 20 // what the compares of one transaction read
	authBytes    = 1 << 20  // all users and roles; etcd goes through them at each change
	mostAlarms   = 64
	leastQuota   = 1 << 10
	putOverhead  = 256 // what a put is taken to need besides key and value, as with etcd
)

var (
	errCompares = status.Error(codes.InvalidArgument,
		"prime-etcd: the compares of a transaction may read 64 MiB: compare fewer keys")
	errAuthFull = status.Error(codes.ResourceExhausted,
		"prime-etcd: users and roles may take 1 MiB together: delete some")
	errAlarms = status.Error(codes.ResourceExhausted, "prime-etcd: 64 alarms may be active: disarm some")
	errQuota  = status.Error(codes.InvalidArgument, "prime-etcd: a quota has 1 KiB at least")
)

// call is the circumstances of a request.
type call struct {
	front  [32]byte
	start  int64 // of leases that it grants or renews
	wanted bool  // somebody waits for the response here; it must make no difference to the state
}

// execute executes any bytes.
func (s *Store) execute(c call, request Request) Outcome {
	if len(request) == 0 {
		return Outcome{Err: errNoRequest}
	}
	kind, r := request[0], codec.NewReader(request[1:])
	handle := s.handler(kind)
	switch {
	case handle != nil && s.CurrentVersion() == 0:
		return Outcome{Err: ErrVersion}
	case handle != nil:
		return handle(c, r)
	case kind == beginKind && s.CurrentVersion() > 0 && !isOneNumber(request[1:]):
		return Outcome{Err: errNoRequest}
	case kind == partKind:
		return s.part(c, r)
	case kind == beginKind, kind == loadKind, kind == endKind:
		return Outcome{Err: s.importStep(kind, r)}
	case s.imported != nil && kind != quotaKind:
		return Outcome{Err: errImporting}
	case kind == etcdKind:
		return s.etcd(c, request[1:])
	}
	v := s.View()
	who, n := v.user(string(r.Bytes())), r.Int()
	switch {
	case r.End() != nil:
	case kind == renewKind:
		return v.renew(c, who, n)
	case kind == quotaKind:
		err := v.Auth.IsAdminPermitted(who)
		if err == nil && n < leastQuota {
			err = errQuota
		}
		if err == nil {
			s.quota.Store(n)
		}
		return Outcome{Err: err}
	}
	return Outcome{Err: errNoRequest}
}

func isOneNumber(encoded []byte) bool {
	r := codec.NewReader(encoded)
	r.Int()
	return r.End() == nil
}

// user is who a front says that somebody is, with the rights that he has now.
func (v *View) user(name string) *auth.AuthInfo {
	if name == "" {
		return &auth.AuthInfo{}
	}
	return &auth.AuthInfo{Username: name, Revision: v.Auth.Revision()}
}

// renew needs the right to write each key of the lease.
func (v *View) renew(c call, who *auth.AuthInfo, id int64) Outcome {
	if err := v.Auth.IsAdminPermitted(who); errors.Is(err, auth.ErrUserEmpty) {
		return Outcome{Err: err}
	}
	if err := v.mayUseLease(unlimited(), who, id); err != nil {
		return Outcome{Err: err}
	}
	if !v.leases.renewable(id) {
		return Outcome{&pb.LeaseKeepAliveResponse{ID: id}, lease.ErrLeaseNotFound}
	}
	v.leases.start = c.start
	ttl, err := v.leases.Renew(lease.LeaseID(id))
	return Outcome{&pb.LeaseKeepAliveResponse{ID: id, TTL: ttl}, err}
}

// etcd executes one of etcd's requests.
func (s *Store) etcd(c call, encoded []byte) (outcome Outcome) {
	r, err := decodeRequest(encoded, s.CurrentVersion(), s.limits.get())
	if err != nil {
		return Outcome{Err: err}
	}
	defer s.noteAuthChange(s.authState())
	if r.Compaction != nil {
		defer s.beginCompaction()
	}
	if s.guarded(func() { outcome = s.View().apply(c, r) }) {
		return outcome
	}
	if c.wanted { // it may have been what only this front does
		if c.wanted = false; s.guarded(func() { outcome = s.View().apply(c, r) }) {
			return Outcome{Err: cmp.Or(outcome.Err, errResponse)}
		}
	}
	return Outcome{Err: errPanic}
}

// apply gives a request to etcd, unless a limit of ours is in the way.
func (v *View) apply(c call, r *pb.InternalRaftRequest) Outcome {
	who := v.user(r.Header.GetUsername())
	r.Header = &pb.RequestHeader{Username: who.Username, AuthRevision: who.Revision}
	if err := v.admit(c, who, r); err != nil {
		return Outcome{Err: err}
	}
	if !c.wanted { // the rights for them have been checked, and they may be the whole store
		withoutPrevious(r)
	}
	v.leases.start, v.kv.returned = c.start, 0
	skipRanges := !c.wanted && r.Txn != nil
	result := v.applier.Apply(&apply.InternalRaftRequestWrapper{InternalRaftRequest: r, SkipRangeExecution: skipRanges},
		membership.ApplyBoth)
	switch {
	case result.Err != nil:
		return Outcome{Err: result.Err}
	case v.kv.cutShort():
		return Outcome{Err: errResponse}
	}
	return Outcome{Response: result.Resp}
}

// withoutPrevious lets a request return none of the values that it deletes or replaces.
func withoutPrevious(r *pb.InternalRaftRequest) {
	if r.Put != nil {
		r.Put.PrevKv = false
	}
	if r.DeleteRange != nil {
		r.DeleteRange.PrevKv = false
	}
	eachOp(r.Txn, func(op *pb.RequestOp) {
		if d := op.GetRequestDeleteRange(); d != nil {
			d.PrevKv = false
		} else if put := op.GetRequestPut(); put != nil {
			put.PrevKv = false
		}
	})
}

// admit checks what etcd's applier leaves to its server, and the limits that depend on the state.
func (v *View) admit(c call, who *auth.AuthInfo, r *pb.InternalRaftRequest) error {
	txn := r.Txn
	switch {
	case r.Put != nil:
		txn = putAsTxn(r.Put)
	case r.DeleteRange != nil:
		op := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: r.DeleteRange}}
		txn = &pb.TxnRequest{Success: []*pb.RequestOp{op}}
	case r.LeaseGrant != nil:
		return v.makeRoom(c, leaseBytes)
	case r.LeaseRevoke != nil && len(v.alarms.Get(pb.AlarmType_CORRUPT)) == 0: // etcd refuses for that alarm first
		return v.mayUseLease(unlimited(), who, r.LeaseRevoke.ID)
	case r.Compaction != nil:
		return v.Auth.IsAdminPermitted(who)
	case r.Alarm != nil && r.Alarm.Action != pb.AlarmRequest_GET:
		if r.Alarm.Action == pb.AlarmRequest_ACTIVATE && v.backend.Count(schema.Alarm) >= mostAlarms {
			return errAlarms
		}
		return v.Auth.IsAdminPermitted(who)
	case r.AuthUserAdd != nil, r.AuthRoleAdd != nil, r.AuthUserGrantRole != nil, r.AuthRoleGrantPermission != nil,
		r.AuthUserChangePassword != nil:
		if err := v.Auth.IsAdminPermitted(who); err != nil {
			return err
		}
		if authSize(v.backend)+proto.Size(r) > authBytes {
			return errAuthFull
		}
		return v.checkGrant(r)
	}
	if txn == nil {
		return nil
	}
	return v.admitTxn(c, who, txn)
}

// putAsTxn returns a transaction of one put, in one allocation instead of four.
func putAsTxn(put *pb.PutRequest) *pb.TxnRequest {
	var t struct {
		txn     pb.TxnRequest
		ops     [1]*pb.RequestOp
		op      pb.RequestOp
		request pb.RequestOp_RequestPut
	}
	t.txn.Success, t.ops[0], t.op.Request, t.request.RequestPut = t.ops[:], &t.op, &t.request, put
	return &t.txn
}

// admitTxn checks a transaction's permissions, its work and the quota, before it changes anything.
func (v *View) admitTxn(c call, who *auth.AuthInfo, txn *pb.TxnRequest) error {
	b := v.newBudget()
	if err := v.checkPermissions(b, who, txn); err != nil {
		return err
	}
	if err := v.chargeRanges(b, txn); err != nil {
		return err
	}
	if err := v.checkCompares(b, txn); err != nil {
		return err
	}
	kept, err := v.keptValues(b, txn)
	if err != nil {
		return err
	}
	return v.makeRoom(c, cost(txn, kept))
}

func authSize(b backend.Backend) (n int) {
	for _, bucket := range []backend.Bucket{schema.AuthUsers, schema.AuthRoles} {
		_ = b.ReadTx().UnsafeForEach(bucket, func(_, value []byte) error { // the visitor has no error
			n += 64 + len(value)
			return nil
		})
	}
	return n
}

// checkCompares refuses a transaction whose compares would read too much.
func (v *View) checkCompares(b *budget, txn *pb.TxnRequest) error {
	var compares []*pb.Compare
	ranges := false
	eachTxn(txn, func(t *pb.TxnRequest) {
		for _, c := range t.Compare {
			compares, ranges = append(compares, c), ranges || len(c.RangeEnd) > 0
		}
	})
	largest := MaxRequestBytes // a stored value may be larger than the current limit
	if v.store.CurrentVersion() == 0 {
		largest = RequestBytes
	}
	if !ranges && len(compares) < compareBytes/largest {
		return nil
	}
	const atOnce = 32
	read := 0
	for _, c := range compares {
		key, end := c.Key, rangeEnd(c.RangeEnd)
		for {
			found, err := v.kv.Range(context.Background(), key, end, mvcc.RangeOptions{Limit: atOnce})
			if err != nil {
				return err
			}
			if read += bytesOf(found); read > compareBytes {
				return errCompares
			}
			if len(found.KVs) < atOnce {
				break
			}
			key = append(found.KVs[atOnce-1].Key, 0)
		}
	}
	return b.spend(int64(read / bytesPerUnit))
}

// keptValues returns the sizes of the keys whose value or lease a put keeps, and which it therefore reads.
func (v *View) keptValues(b *budget, txn *pb.TxnRequest) (sizes map[string]int64, err error) {
	eachOp(txn, func(op *pb.RequestOp) {
		put := op.GetRequestPut()
		if err != nil || !put.GetIgnoreValue() && !(put.GetIgnoreLease() && b.limited()) {
			return
		}
		if _, known := sizes[string(put.Key)]; known {
			return
		}
		var size int64
		if kept, err := v.kv.Range(context.Background(), put.Key, nil, mvcc.RangeOptions{}); err == nil {
			size = int64(bytesOf(kept))
		}
		if sizes == nil {
			sizes = map[string]int64{}
		}
		sizes[string(put.Key)], err = size, b.spend(size/bytesPerUnit)
	})
	return sizes, err
}

// cost is the most that a transaction's puts add to the store. kept is the result of keptValues.
func cost(txn *pb.TxnRequest, kept map[string]int64) (most int64) {
	for _, branch := range [][]*pb.RequestOp{txn.GetSuccess(), txn.GetFailure()} {
		var sum int64
		for _, op := range branch {
			if nested := op.GetRequestTxn(); nested != nil {
				sum += cost(nested, kept)
			}
			put := op.GetRequestPut()
			if put == nil {
				continue
			}
			if sum += int64(putOverhead + len(put.Key) + len(put.Value)); put.IgnoreValue {
				sum += kept[string(put.Key)]
			}
		}
		most = max(most, sum)
	}
	return most
}

// MemberID is what etcd's clients know a front by. Some keep it in a signed number. The next bit keeps it apart from
// the replicas' 1 to n.
func MemberID(front [32]byte) uint64 {
	sum := sha256.Sum256(front[:])
	return binary.BigEndian.Uint64(sum[:])>>1 | 1<<62
}

// makeRoom raises the alarm if so many bytes do not fit the quota. Until it is disarmed, etcd only reads and deletes.
func (v *View) makeRoom(c call, bytes int64) error {
	if stored, quota := v.Size(); bytes == 0 || stored+bytes <= quota {
		return nil
	}
	if len(v.alarms.Get(pb.AlarmType_NOSPACE)) == 0 {
		v.logNoSpace()
		alarm := &pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE,
			MemberID: MemberID(c.front), Alarm: pb.AlarmType_NOSPACE}}
		v.applier.Apply(&apply.InternalRaftRequestWrapper{InternalRaftRequest: alarm}, membership.ApplyBoth)
	}
	return etcderrors.ErrNoSpace
}

// logNoSpace logs the alarm at a replica. A frontend logs the alarms of its copy itself.
func (v *View) logNoSpace() {
	if v.KV != nil {
		return
	}
	stored, quota := v.Size()
	v.store.warnings.Warn("the store has reached its quota and refuses writes (alarm NOSPACE); delete keys and run "+
		"etcdctl compact, or raise the quota with prime-etcd quota; then run etcdctl alarm disarm",
		slog.Int64("stored_bytes", stored), slog.Int64("quota_bytes", quota))
}
