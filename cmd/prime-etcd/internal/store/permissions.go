package store

import (
	"cmp"
	"slices"
	"sort"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/auth"
	"go.etcd.io/etcd/server/v3/etcdserver/apply"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

var errGrants = status.Errorf(codes.ResourceExhausted, "prime-etcd: all users together may have %d permissions "+
	"through their roles: revoke some, or grant ranges instead of single keys", budgetUnits/permissionUnits)

// interval is the keys from one up to another. An empty end means no end.
type interval struct{ from, end string }

// userPermissions is what the cost of a user's permission checks depends on.
type userPermissions struct {
	check     int64      // units of one check
	count     int64      // of permissions; the check of a range may visit all of them
	intervals []interval // of one type of access; sorted and disjoint
}

// permissionCache has the userPermissions of one auth revision. Only the state machine uses it.
type permissionCache struct {
	revision uint64
	users    map[string]*userPermissions
}

func (v *View) permissionsOf(name string) *userPermissions {
	c := &v.permissions
	if c.users == nil || c.revision != v.Auth.Revision() {
		*c = permissionCache{v.Auth.Revision(), map[string]*userPermissions{}}
	}
	if p := c.users[name]; p != nil {
		return p
	}
	p, exists := v.loadPermissions(name, authpb.Permission_WRITE)
	if exists {
		c.users[name] = p
	}
	return p
}

// loadPermissions reads a user's permissions, with the intervals for one type of access.
func (v *View) loadPermissions(name string, access authpb.Permission_Type) (_ *userPermissions, exists bool) {
	tx := schema.NewAuthBackend(quiet, v.backend).ReadTx()
	user := tx.UnsafeGetUser(name)
	if user == nil {
		return &userPermissions{check: checkUnits}, false
	}
	// etcd decodes the user for each check.
	p := &userPermissions{check: checkUnits + int64(len(user.Name)+len(user.Password))/bytesPerUnit}
	for _, role := range user.Roles {
		p.check += 1 + int64(len(role))/bytesPerUnit
		for _, granted := range tx.UnsafeGetRole(role).GetKeyPermission() {
			p.add(granted, access)
		}
	}
	p.merge()
	return p, true
}

func (p *userPermissions) add(granted *authpb.Permission, access authpb.Permission_Type) {
	p.count++
	i := interval{string(granted.Key), string(rangeEnd(granted.RangeEnd))}
	if len(granted.RangeEnd) == 0 {
		i.end = i.from + "\x00"
	}
	applies := granted.PermType == access || granted.PermType == authpb.Permission_READWRITE
	if applies && i.from != "" && (i.end == "" || i.from < i.end) {
		p.intervals = append(p.intervals, i)
	}
}

func (p *userPermissions) merge() {
	slices.SortFunc(p.intervals, func(a, b interval) int { return cmp.Compare(a.from, b.from) })
	merged := p.intervals[:0]
	for _, i := range p.intervals {
		switch n := len(merged) - 1; {
		case n < 0 || merged[n].end != "" && merged[n].end < i.from:
			merged = append(merged, i)
		case merged[n].end != "" && (i.end == "" || i.end > merged[n].end):
			merged[n].end = i.end
		}
	}
	p.intervals = merged
}

// around is the permitted interval that contains a key.
func (p *userPermissions) around(key string) (interval, bool) {
	n := sort.Search(len(p.intervals), func(i int) bool { return p.intervals[i].from > key }) - 1
	if n < 0 || p.intervals[n].end != "" && p.intervals[n].end <= key {
		return interval{}, false
	}
	return p.intervals[n], true
}

// mayUseLease checks that a user may write every key of a lease, which etcd requires to attach a key to it, to renew
// it and to revoke it. It visits one key for each of the user's intervals, however many keys the lease has.
func (v *View) mayUseLease(b *budget, who *auth.AuthInfo, id int64) error {
	key, more := v.leases.keyFrom(id, "")
	if !more || v.Auth.IsAdminPermitted(who) == nil {
		return nil
	}
	if err := v.Auth.IsPutPermitted(who, []byte(key)); err != nil { // also refuses an unknown or missing user
		return err
	}
	for p := v.permissionsOf(who.Username); more; {
		around, permitted := p.around(key)
		if !permitted {
			return auth.ErrPermissionDenied
		}
		if err := b.spend(checkUnits); err != nil || around.end == "" {
			return err
		}
		key, more = v.leases.keyFrom(id, around.end)
	}
	return nil
}

// KeyReader returns a function that checks that a user may read keys. Its cost for a key does not depend on the number
// of the user's roles. Any goroutine may call KeyReader.
func (v *View) KeyReader(who *auth.AuthInfo) func(keys []string) error {
	if v.Auth.IsAdminPermitted(who) == nil {
		return func([]string) error { return nil }
	}
	var p *userPermissions
	return func(keys []string) error {
		for _, key := range keys {
			if p != nil {
				if _, permitted := p.around(key); permitted {
					continue
				}
			}
			if err := v.Auth.IsRangePermitted(who, []byte(key), nil); err != nil {
				return err
			}
			if p == nil {
				p, _ = v.loadPermissions(who.Username, authpb.Permission_READ)
			}
		}
		return nil
	}
}

// checkPermissions charges for a transaction's permission checks, and makes them.
func (v *View) checkPermissions(b *budget, who *auth.AuthInfo, txn *pb.TxnRequest) (err error) {
	if !v.Auth.IsAuthEnabled() {
		return nil
	}
	var leases []int64
	checks, ranges := int64(0), int64(0)
	eachOp(txn, func(op *pb.RequestOp) {
		if put := op.GetRequestPut(); put != nil {
			checks, leases = checks+1, append(leases, put.Lease)
		}
	})
	for _, a := range accesses(txn) {
		if checks++; len(a.end) > 0 {
			ranges++
		}
	}
	p := v.permissionsOf(who.Username)
	if err := b.spend(checks*p.check + ranges*p.count); err != nil {
		return err
	}
	if err := apply.CheckTxnAuth(v.Auth, who, v.leases, txn); err != nil {
		return err
	}
	slices.Sort(leases)
	for _, id := range slices.Compact(leases) {
		if err := v.mayUseLease(b, who, id); err != nil {
			return err
		}
	}
	return nil
}

// checkGrant refuses a grant after which each change of users or roles would exceed the budget. At each such change,
// etcd expands the roles of every user.
func (v *View) checkGrant(r *pb.InternalRaftRequest) error {
	role, permission := r.AuthUserGrantRole, r.AuthRoleGrantPermission
	if v.store.CurrentVersion() == 0 || role == nil && permission == nil {
		return nil
	}
	tx := schema.NewAuthBackend(quiet, v.backend).ReadTx()
	roles := roleUnits(tx.UnsafeGetAllRoles())
	var added int64
	if permission != nil {
		roles[permission.Name] += grantUnits(permission.Perm)
	} else {
		added = roles[role.Role]
	}
	if added+expandedUnits(tx.UnsafeGetAllUsers(), roles) > budgetUnits {
		return errGrants
	}
	return nil
}

// grantUnits is the work of expanding one permission for one user.
func grantUnits(p *authpb.Permission) int64 {
	return permissionUnits + int64(len(p.GetKey())+len(p.GetRangeEnd()))/bytesPerUnit
}

// roleUnits is the work of expanding each role for one user.
func roleUnits(roles []*authpb.Role) map[string]int64 {
	units := map[string]int64{}
	for _, role := range roles {
		for _, p := range role.KeyPermission {
			units[string(role.Name)] += grantUnits(p)
		}
	}
	return units
}

// expandedUnits is the work of expanding the roles of all users.
func expandedUnits(users []*authpb.User, roles map[string]int64) (total int64) {
	for _, user := range users {
		for _, name := range user.Roles {
			total += roles[name]
		}
	}
	return total
}
