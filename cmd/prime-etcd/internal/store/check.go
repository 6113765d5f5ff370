package store

import (
	"bytes"
	"cmp"
	"slices"
	"sort"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/primebft/prime/config"
)

// Limits of requests besides Limits. They are part of the state machine: all replicas must have the same.
const (
	txnTotal  = 4096     // compares and operations in all branches together, unless Limits.TxnOps needs more
	txnDepth  = 128      // of nested transactions
	nameBytes = 32 << 10 // of a user or a role: a longer one is no key for bbolt, so no snapshot could be saved
)

var (
	errNoRequest = status.Error(codes.InvalidArgument, "prime-etcd: not a request that is ordered")
	errPassword  = status.Error(codes.InvalidArgument, "prime-etcd: passwords are ordered only as hashes")
	errName      = status.Error(codes.InvalidArgument, "prime-etcd: the name of a user or role may have 32 KiB")
	errAlarm     = status.Error(codes.InvalidArgument, "prime-etcd: no such alarm or action")
)

// CheckCluster says whether a cluster's settings keep a compromised replica from writing. Its errors are
// config.Problems of the file that they come from.
func CheckCluster(c config.Cluster, file string) error { return c.CheckEtcd(file) }

// Check is Limits.Check with the default limits.
func Check(r *pb.InternalRaftRequest) error { return DefaultLimits().Check(r) }

// Check says what is wrong with a request, whatever keys and users there are. Frontends call it to spare the cluster;
// the state machine calls it again, since etcd's packages trust their caller.
func (l Limits) Check(r *pb.InternalRaftRequest) error {
	if proto.Size(r) > l.RequestBytes {
		return rpctypes.ErrGRPCRequestTooLarge
	}
	return l.check(r)
}

func (l Limits) check(r *pb.InternalRaftRequest) error {
	switch {
	case r.Range != nil:
		return checkRange(r.Range)
	case r.Put != nil:
		return checkPut(r.Put)
	case r.DeleteRange != nil:
		return checkKey(r.DeleteRange.Key)
	case r.Txn != nil:
		return checkTxn(r.Txn, l.TxnOps)
	case r.Alarm != nil:
		if !upTo(r.Alarm.Action, pb.AlarmRequest_DEACTIVATE) || !upTo(r.Alarm.Alarm, pb.AlarmType_CORRUPT) {
			return errAlarm
		}
	case r.AuthUserAdd.GetPassword() != "", r.AuthUserChangePassword.GetPassword() != "":
		return errPassword
	case len(r.AuthUserAdd.GetName()) > nameBytes, len(r.AuthRoleAdd.GetName()) > nameBytes:
		return errName
	case r.LeaseCheckpoint != nil, r.Authenticate != nil, r.ClusterVersionSet != nil, r.ClusterMemberAttrSet != nil,
		r.DowngradeInfoSet != nil, r.DowngradeVersionTest != nil:
		return errNoRequest
	}
	return nil
}

// upTo reports whether an enumeration has one of its values in etcd 3.7. Later values need a new store version.
func upTo[E ~int32](value, last E) bool { return value >= 0 && value <= last }

func checkKey(key []byte) error {
	if len(key) == 0 {
		return rpctypes.ErrGRPCEmptyKey
	}
	return nil
}

func checkRange(r *pb.RangeRequest) error {
	if len(r.GetKey()) > 0 && !(upTo(r.SortOrder, pb.RangeRequest_DESCEND) && upTo(r.SortTarget, pb.RangeRequest_VALUE)) {
		return rpctypes.ErrGRPCInvalidSortOption
	}
	return checkKey(r.GetKey())
}

func checkPut(r *pb.PutRequest) error {
	switch {
	case len(r.GetKey()) == 0:
		return rpctypes.ErrGRPCEmptyKey
	case r.IgnoreValue && len(r.Value) > 0:
		return rpctypes.ErrGRPCValueProvided
	case r.IgnoreLease && r.Lease != 0:
		return rpctypes.ErrGRPCLeaseProvided
	}
	return nil
}

func checkTxn(r *pb.TxnRequest, ops int) error {
	var t tally
	if err := t.txn(r, ops, 0); err != nil {
		return err
	}
	if t.total > max(txnTotal, 3*ops) || t.ranges > 3*ops || t.nested > txnDepth*txnTotal {
		return rpctypes.ErrGRPCTooManyOps
	}
	_, err := txnWrites(r)
	return err
}

// tally counts what a transaction has, while it checks each part.
type tally struct {
	total, ranges int
	nested        int // the sum of the operations' depths: txnWrites sorts a write again at each level
}

func (t *tally) txn(r *pb.TxnRequest, room, depth int) error {
	if room -= max(len(r.GetCompare()), len(r.GetSuccess()), len(r.GetFailure())); room < 0 || depth > txnDepth {
		return rpctypes.ErrGRPCTooManyOps
	}
	t.nested += depth * (len(r.GetSuccess()) + len(r.GetFailure()))
	for _, c := range r.GetCompare() {
		if err := t.key(c.GetKey(), c.GetRangeEnd()); err != nil {
			return err
		}
	}
	for _, op := range slices.Concat(r.GetSuccess(), r.GetFailure()) {
		var err error
		switch op := op.GetRequest().(type) {
		case *pb.RequestOp_RequestRange:
			err = cmp.Or(t.key(op.RequestRange.GetKey(), op.RequestRange.GetRangeEnd()), checkRange(op.RequestRange))
		case *pb.RequestOp_RequestPut:
			t.total, err = t.total+1, checkPut(op.RequestPut)
		case *pb.RequestOp_RequestDeleteRange:
			err = t.key(op.RequestDeleteRange.GetKey(), op.RequestDeleteRange.GetRangeEnd())
		case *pb.RequestOp_RequestTxn:
			t.total++
			err = t.txn(op.RequestTxn, room, depth+1)
		default:
			err = rpctypes.ErrGRPCKeyNotFound
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (t *tally) key(key, end []byte) error {
	if t.total++; len(end) > 0 {
		t.ranges++
	}
	return checkKey(key)
}

// write is a put or a deletion, somewhere in one operation of a branch.
type write struct {
	key, end []byte
	op       int
}

// covers reports whether a deletion reaches a key that is not before its own.
func (w write) covers(key []byte) bool {
	if len(w.end) == 0 {
		return bytes.Equal(key, w.key)
	}
	return openEnded(w.end) || bytes.Compare(key, w.end) < 0
}

func openEnded(end []byte) bool { return len(end) == 1 && end[0] == 0 }

type writes struct{ puts, deletions []write }

// txnWrites is what either branch may write. No key may be put and also be put or deleted by another operation of the
// same branch. etcd overlooks that for a range to the end of all keys, and between nested transactions; a compaction
// then loses the key from the backend and leaves it in the index, so a restored store would differ.
func txnWrites(r *pb.TxnRequest) (both writes, err error) {
	for _, branch := range [][]*pb.RequestOp{r.GetSuccess(), r.GetFailure()} {
		var all writes
		for i, op := range branch {
			var w writes
			if put := op.GetRequestPut(); put != nil {
				w.puts = []write{{key: put.Key}}
			} else if d := op.GetRequestDeleteRange(); d != nil {
				w.deletions = []write{{key: d.Key, end: d.RangeEnd}}
			} else if nested := op.GetRequestTxn(); nested != nil {
				if w, err = txnWrites(nested); err != nil {
					return both, err
				}
			}
			all.add(w, i)
		}
		if all.overlap() {
			return both, rpctypes.ErrGRPCDuplicateKey
		}
		both.add(all, 0)
	}
	return both, nil
}

func (w *writes) add(more writes, op int) {
	for _, p := range more.puts {
		w.puts = append(w.puts, write{p.key, nil, op})
	}
	for _, d := range more.deletions {
		w.deletions = append(w.deletions, write{d.key, d.end, op})
	}
}

func (w *writes) overlap() bool {
	puts := w.puts
	slices.SortFunc(puts, func(a, b write) int { return bytes.Compare(a.key, b.key) })
	other := make([]int, len(puts)) // the next put of another operation
	for i := len(puts) - 1; i >= 0; i-- {
		switch {
		case i == len(puts)-1:
			other[i] = len(puts)
		case puts[i+1].op == puts[i].op:
			other[i] = other[i+1]
		case bytes.Equal(puts[i+1].key, puts[i].key):
			return true
		default:
			other[i] = i + 1
		}
	}
	return slices.ContainsFunc(w.deletions, func(d write) bool {
		i := sort.Search(len(puts), func(i int) bool { return bytes.Compare(puts[i].key, d.key) >= 0 })
		if i < len(puts) && puts[i].op == d.op {
			i = other[i]
		}
		return i < len(puts) && d.covers(puts[i].key)
	})
}

// eachTxn visits a transaction and all that are nested in it.
func eachTxn(r *pb.TxnRequest, visit func(*pb.TxnRequest)) {
	if r == nil {
		return
	}
	visit(r)
	for _, branch := range [][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range branch {
			eachTxn(op.GetRequestTxn(), visit)
		}
	}
}

// eachOp visits all operations of a transaction, in whatever branch.
func eachOp(r *pb.TxnRequest, visit func(*pb.RequestOp)) {
	eachTxn(r, func(t *pb.TxnRequest) {
		for _, branch := range [][]*pb.RequestOp{t.Success, t.Failure} {
			for _, op := range branch {
				visit(op)
			}
		}
	})
}
