package equal

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// operation is a call that is no watch.
type operation struct {
	method          string
	request, answer proto.Message // of the answer, only the type counts
}

// dice makes requests, valid and not. Keys, leases and names are few, so that requests meet.
type dice struct {
	*rand.Rand
	revision, compacted int64 // of both stores
}

func (d *dice) oneIn(n int) bool { return d.IntN(n) == 0 }

func pick[T any](d *dice, from ...T) T { return from[d.IntN(len(from))] }

// enum is one of the first n values, or seldom the one after them, which means nothing.
func (d *dice) enum(n int32) int32 {
	if d.oneIn(100) {
		return n
	}
	return d.Int32N(n)
}

func (d *dice) key() []byte {
	if d.oneIn(50) {
		return pick(d, nil, []byte{0}, []byte{0xff}, []byte{0xff, 0xff}, []byte("b"), []byte("b1\x00"))
	}
	return fmt.Appendf(nil, "%c%d", 'a'+d.IntN(5), d.IntN(8))
}

// span is one key, a prefix, all from a key on, or from one to another, which may come before it.
func (d *dice) span(oneKeyIn10 int) (key, end []byte) {
	if key = d.key(); len(key) == 0 || d.IntN(10) < oneKeyIn10 {
		return key, nil
	}
	if d.oneIn(3) {
		return key[:1], []byte{key[0] + 1}
	}
	return key, pick(d, d.key(), d.key(), []byte{0})
}

func (d *dice) value() []byte {
	if d.oneIn(100) {
		return bytes.Repeat([]byte{byte(d.Int())}, d.IntN(30_000))
	}
	return []byte(pick(d, "", "x", "y", "yy", "\x00\xff", fmt.Sprint(d.Int())))
}

func (d *dice) lease() int64 { return pick[int64](d, 1, 2, 3, 4, -5, math.MaxInt64) }

// someRevision is mostly one that the stores have, and often at an edge.
func (d *dice) someRevision() int64 {
	switch d.IntN(8) {
	case 0:
		return d.compacted - 1 + d.Int64N(3)
	case 1:
		return d.revision - 1 + d.Int64N(3)
	case 2:
		return pick(d, -1, 1, math.MaxInt64, d.Int64N(d.revision))
	}
	return d.compacted + d.Int64N(d.revision-d.compacted+1)
}

func (d *dice) maybeRevision(oneIn int) int64 {
	if d.oneIn(oneIn) {
		return d.someRevision()
	}
	return 0
}

func (d *dice) get() *pb.RangeRequest {
	r := &pb.RangeRequest{Revision: d.maybeRevision(3), Limit: pick[int64](d, 0, 0, 0, 1, 2, 5, 15, -1),
		Serializable: d.oneIn(3), KeysOnly: d.oneIn(5), CountOnly: d.oneIn(8),
		MinModRevision: d.maybeRevision(10), MaxModRevision: d.maybeRevision(10),
		MinCreateRevision: d.maybeRevision(10), MaxCreateRevision: d.maybeRevision(10)}
	if r.Key, r.RangeEnd = d.span(2); d.oneIn(2) {
		r.SortOrder, r.SortTarget = pb.RangeRequest_SortOrder(d.enum(3)), pb.RangeRequest_SortTarget(d.enum(5))
	}
	return r
}

func (d *dice) put() *pb.PutRequest {
	r := &pb.PutRequest{Key: d.key(), PrevKv: d.oneIn(2), IgnoreValue: d.oneIn(15), IgnoreLease: d.oneIn(15)}
	if !r.IgnoreValue || d.oneIn(10) {
		r.Value = d.value()
	}
	if d.oneIn(5) && (!r.IgnoreLease || d.oneIn(3)) {
		r.Lease = d.lease()
	}
	return r
}

func (d *dice) deletion() *pb.DeleteRangeRequest {
	key, end := d.span(8)
	return &pb.DeleteRangeRequest{Key: key, RangeEnd: end, PrevKv: d.oneIn(2)}
}

func (d *dice) compare() *pb.Compare {
	c := &pb.Compare{Result: pb.Compare_CompareResult(d.enum(4))}
	c.Key, c.RangeEnd = d.span(7)
	switch d.IntN(5) {
	case 0:
		c.Target, c.TargetUnion = pb.Compare_VERSION, &pb.Compare_Version{Version: d.Int64N(4)}
	case 1:
		c.Target, c.TargetUnion = pb.Compare_CREATE, &pb.Compare_CreateRevision{CreateRevision: d.maybeRevision(2)}
	case 2:
		c.Target, c.TargetUnion = pb.Compare_MOD, &pb.Compare_ModRevision{ModRevision: d.maybeRevision(2)}
	case 3:
		c.Target, c.TargetUnion = pb.Compare_VALUE, &pb.Compare_Value{Value: d.value()}
	case 4:
		c.Target, c.TargetUnion = pb.Compare_LEASE, &pb.Compare_Lease{Lease: pick(d, 0, d.lease())}
	}
	if d.oneIn(30) { // it need not fit what it is compared with
		c.Target = pb.Compare_CompareTarget(d.IntN(6))
	}
	return c
}

func (d *dice) txn(depth int, writes bool) *pb.TxnRequest {
	r := &pb.TxnRequest{}
	for range d.IntN(3) {
		r.Compare = append(r.Compare, d.compare())
	}
	for range d.IntN(4) {
		r.Success = append(r.Success, d.op(depth, writes))
	}
	for range d.IntN(4) {
		r.Failure = append(r.Failure, d.op(depth, writes))
	}
	if d.oneIn(100) { // about as many as a transaction may have
		for range 120 + d.IntN(10) {
			r.Compare = append(r.Compare, &pb.Compare{Key: []byte("none")})
		}
	}
	return r
}

func (d *dice) op(depth int, writes bool) *pb.RequestOp {
	switch n := d.IntN(10); {
	case d.oneIn(300):
		return &pb.RequestOp{}
	case n < 4 && writes:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: d.put()}}
	case n < 5 && writes:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: d.deletion()}}
	case n < 8 || depth == 0:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: d.get()}}
	}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: d.txn(depth-1, writes)}}
}

func (d *dice) watch() *pb.WatchCreateRequest {
	r := &pb.WatchCreateRequest{StartRevision: min(d.maybeRevision(2), d.revision+3), PrevKv: d.oneIn(2),
		Fragment: d.oneIn(4), WatchId: pick(d, 0, 0, d.Int64N(20))}
	for r.Key, r.RangeEnd = d.span(3); d.oneIn(4); {
		r.Filters = append(r.Filters, pb.WatchCreateRequest_FilterType(d.enum(2)))
	}
	return r
}

func put(r *pb.PutRequest) operation {
	return operation{pb.KV_Put_FullMethodName, r, &pb.PutResponse{}}
}

func txn(r *pb.TxnRequest) operation {
	return operation{pb.KV_Txn_FullMethodName, r, &pb.TxnResponse{}}
}

func grant(id, ttl int64) operation {
	return operation{pb.Lease_LeaseGrant_FullMethodName, &pb.LeaseGrantRequest{ID: id, TTL: ttl},
		&pb.LeaseGrantResponse{}}
}

func alarm(action pb.AlarmRequest_AlarmAction, kind pb.AlarmType) operation {
	return operation{pb.Maintenance_Alarm_FullMethodName, &pb.AlarmRequest{Action: action, MemberID: 7, Alarm: kind},
		&pb.AlarmResponse{}}
}

func hash(revision int64) operation {
	return operation{pb.Maintenance_HashKV_FullMethodName, &pb.HashKVRequest{Revision: revision}, &pb.HashKVResponse{}}
}

func (d *dice) operation() operation {
	switch n := d.IntN(100); {
	case n < 20:
		return put(d.put())
	case n < 48:
		return txn(d.txn(3, true))
	case n < 54:
		return txn(d.txn(2, false))
	case n < 72:
		return operation{pb.KV_Range_FullMethodName, d.get(), &pb.RangeResponse{}}
	case n < 77:
		return operation{pb.KV_RangeStream_FullMethodName, d.get(), &pb.RangeStreamResponse{}}
	case n < 81:
		return operation{pb.KV_DeleteRange_FullMethodName, d.deletion(), &pb.DeleteRangeResponse{}}
	case n < 84:
		return hash(d.maybeRevision(2))
	case n < 96:
		return d.ofLeases()
	}
	return d.ofUsers()
}

// ofLeases makes none that ends during the test.
func (d *dice) ofLeases() operation {
	switch n := d.IntN(12); {
	case n < 5:
		return grant(d.lease(), pick[int64](d, 10_000, 20_000, 9_000_000_000, 9_000_000_001))
	case n < 6:
		return operation{pb.Lease_LeaseRevoke_FullMethodName, &pb.LeaseRevokeRequest{ID: d.lease()},
			&pb.LeaseRevokeResponse{}}
	case n < 8:
		return operation{pb.Lease_LeaseKeepAlive_FullMethodName, &pb.LeaseKeepAliveRequest{ID: d.lease()},
			&pb.LeaseKeepAliveResponse{}}
	case n < 11:
		return operation{pb.Lease_LeaseTimeToLive_FullMethodName,
			&pb.LeaseTimeToLiveRequest{ID: d.lease(), Keys: !d.oneIn(4)}, &pb.LeaseTimeToLiveResponse{}}
	}
	return operation{pb.Lease_LeaseLeases_FullMethodName, &pb.LeaseLeasesRequest{}, &pb.LeaseLeasesResponse{}}
}

// ofUsers leaves auth disabled.
func (d *dice) ofUsers() operation {
	user, role := pick(d, "u", "u", "v", ""), pick(d, "r", "r", "s", "root", "")
	key, end := pick(d, []byte("a"), []byte("c"), nil), pick(d, []byte("b"), []byte{0}, nil)
	return pick(d,
		operation{pb.Auth_UserAdd_FullMethodName, &pb.AuthUserAddRequest{Name: user,
			Options: &authpb.UserAddOptions{NoPassword: true}}, &pb.AuthUserAddResponse{}},
		operation{pb.Auth_UserGet_FullMethodName, &pb.AuthUserGetRequest{Name: user}, &pb.AuthUserGetResponse{}},
		operation{pb.Auth_UserList_FullMethodName, &pb.AuthUserListRequest{}, &pb.AuthUserListResponse{}},
		operation{pb.Auth_UserDelete_FullMethodName, &pb.AuthUserDeleteRequest{Name: user},
			&pb.AuthUserDeleteResponse{}},
		operation{pb.Auth_UserGrantRole_FullMethodName, &pb.AuthUserGrantRoleRequest{User: user, Role: role},
			&pb.AuthUserGrantRoleResponse{}},
		operation{pb.Auth_UserRevokeRole_FullMethodName, &pb.AuthUserRevokeRoleRequest{Name: user, Role: role},
			&pb.AuthUserRevokeRoleResponse{}},
		operation{pb.Auth_RoleAdd_FullMethodName, &pb.AuthRoleAddRequest{Name: role}, &pb.AuthRoleAddResponse{}},
		operation{pb.Auth_RoleGet_FullMethodName, &pb.AuthRoleGetRequest{Role: role}, &pb.AuthRoleGetResponse{}},
		operation{pb.Auth_RoleList_FullMethodName, &pb.AuthRoleListRequest{}, &pb.AuthRoleListResponse{}},
		operation{pb.Auth_RoleDelete_FullMethodName, &pb.AuthRoleDeleteRequest{Role: role},
			&pb.AuthRoleDeleteResponse{}},
		operation{pb.Auth_RoleGrantPermission_FullMethodName, &pb.AuthRoleGrantPermissionRequest{Name: role,
			Perm: &authpb.Permission{PermType: authpb.Permission_Type(d.enum(3)), Key: key, RangeEnd: end}},
			&pb.AuthRoleGrantPermissionResponse{}},
		operation{pb.Auth_RoleRevokePermission_FullMethodName,
			&pb.AuthRoleRevokePermissionRequest{Role: role, Key: key, RangeEnd: end},
			&pb.AuthRoleRevokePermissionResponse{}},
		operation{pb.Auth_AuthStatus_FullMethodName, &pb.AuthStatusRequest{}, &pb.AuthStatusResponse{}},
		operation{pb.Auth_AuthEnable_FullMethodName, &pb.AuthEnableRequest{}, &pb.AuthEnableResponse{}}, // no root
	)
}
