package store

import (
	"cmp"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.etcd.io/etcd/server/v3/storage/schema"

	"github.com/primebft/prime/cmd/prime-etcd/internal/codec"
)

// metadata is what etcd stores besides revisions.
type metadata struct {
	compacted    int64 // neverCompacted, which etcd tells from 0, or the revision
	compacting   bool  // not all compacted entries have been removed; encode leaves this out
	leases       []grant
	alarms       []*pb.AlarmMember
	authEnabled  bool
	authRevision uint64
	users        []*authpb.User
	roles        []*authpb.Role
}

const neverCompacted = -1

// readMetadata reads all but the leases from a backend.
func readMetadata(b backend.Backend) (m metadata, err error) {
	m.compacted = neverCompacted
	for _, read := range []func(backend.UnsafeReader) (int64, bool){
		mvcc.UnsafeReadFinishedCompact, mvcc.UnsafeReadScheduledCompact, // what is left of the second goes with the next
	} {
		if revision, is := read(b.ReadTx()); is {
			m.compacted = max(m.compacted, revision)
		}
	}
	auth := schema.NewAuthBackend(quiet, b).ReadTx()
	m.authEnabled, m.authRevision = auth.UnsafeReadAuthEnabled(), auth.UnsafeReadAuthRevision()
	m.users, m.roles = auth.UnsafeGetAllUsers(), auth.UnsafeGetAllRoles()
	m.alarms, err = schema.NewAlarmBackend(quiet, b).GetAllAlarms()
	slices.SortFunc(m.alarms, func(a, b *pb.AlarmMember) int {
		return cmp.Or(cmp.Compare(a.MemberID, b.MemberID), cmp.Compare(a.Alarm, b.Alarm))
	})
	return m, err
}

// write puts all but the leases into a backend that has none of it.
func (m *metadata) write(b backend.Backend) {
	if m.compacted != neverCompacted {
		mvcc.SetScheduledCompact(b.BatchTx(), m.compacted)
	}
	if m.compacted != neverCompacted && !m.compacting { // otherwise etcd trims the index that it builds
		mvcc.SetFinishedCompact(b.BatchTx(), m.compacted)
	}
	for _, alarm := range m.alarms {
		schema.NewAlarmBackend(quiet, b).MustPutAlarm(alarm)
	}
	auth := schema.NewAuthBackend(quiet, b).BatchTx()
	auth.Lock()
	defer auth.Unlock()
	auth.UnsafeSaveAuthEnabled(m.authEnabled)
	auth.UnsafeSaveAuthRevision(m.authRevision)
	for _, user := range m.users {
		auth.UnsafePutUser(user)
	}
	for _, role := range m.roles {
		auth.UnsafePutRole(role)
	}
}

func (m *metadata) encode(w *codec.Writer) {
	w.Int(m.compacted)
	w.Count(len(m.leases))
	for _, g := range m.leases {
		w.Int(g.id)
		w.Int(g.ttl)
		w.Int(g.deadline)
	}
	w.Count(len(m.alarms))
	for _, alarm := range m.alarms {
		w.Int(int64(alarm.MemberID))
		w.Int(int64(alarm.Alarm))
	}
	w.Bool(m.authEnabled)
	w.Int(int64(m.authRevision))
	w.Count(len(m.users))
	for _, user := range m.users {
		w.Bytes(user.Name)
		w.Bytes(user.Password)
		w.Bool(user.Options.GetNoPassword())
		w.Count(len(user.Roles))
		for _, role := range user.Roles {
			w.Bytes([]byte(role))
		}
	}
	w.Count(len(m.roles))
	for _, role := range m.roles {
		w.Bytes(role.Name)
		w.Count(len(role.KeyPermission))
		for _, p := range role.KeyPermission {
			w.Int(int64(p.PermType))
			w.Bytes(p.Key)
			w.Bytes(p.RangeEnd)
		}
	}
}

// decodeMetadata reads what encode wrote. The result points into the reader's bytes.
func decodeMetadata(r *codec.Reader) (m metadata) {
	m.compacted = r.Int()
	for range r.Count() {
		m.leases = append(m.leases, grant{id: r.Int(), ttl: r.Int(), deadline: r.Int()})
	}
	for range r.Count() {
		m.alarms = append(m.alarms, &pb.AlarmMember{MemberID: uint64(r.Int()), Alarm: pb.AlarmType(r.Int())})
	}
	m.authEnabled, m.authRevision = r.Bool(), uint64(r.Int())
	for range r.Count() {
		user := &authpb.User{Name: r.Bytes(), Password: r.Bytes(), Options: &authpb.UserAddOptions{NoPassword: r.Bool()}}
		for range r.Count() {
			user.Roles = append(user.Roles, string(r.Bytes()))
		}
		m.users = append(m.users, user)
	}
	for range r.Count() {
		role := &authpb.Role{Name: r.Bytes()}
		for range r.Count() {
			role.KeyPermission = append(role.KeyPermission,
				&authpb.Permission{PermType: authpb.Permission_Type(r.Int()), Key: r.Bytes(), RangeEnd: r.Bytes()})
		}
		m.roles = append(m.roles, role)
	}
	return m
}
