package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/auth"
)

func long(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
}

func addUser(name string) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{AuthUserAdd: &pb.AuthUserAddRequest{Name: name,
		Options: &authpb.UserAddOptions{NoPassword: true}}}
}

func addRole(name string) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: name}}
}

func grantRole(user, role string) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: user, Role: role}}
}

func permit(role string, kind authpb.Permission_Type, key, end string) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{AuthRoleGrantPermission: &pb.AuthRoleGrantPermissionRequest{Name: role,
		Perm: &authpb.Permission{PermType: kind, Key: []byte(key), RangeEnd: []byte(end)}}}
}

func by(user string, r *pb.InternalRaftRequest) *pb.InternalRaftRequest {
	r.Header = &pb.RequestHeader{Username: user}
	return r
}

// tenant is a store with auth enabled, in which the user "app" may read and write the keys that begin with "app/".
func tenant(t *testing.T) *group {
	g := newGroup(t, 0)
	for _, r := range []*pb.InternalRaftRequest{
		addUser("root"), grantRole("root", "root"), addUser("app"), addRole("app"),
		permit("app", authpb.Permission_READWRITE, "app/", "app0"), grantRole("app", "app"),
		{AuthEnable: &pb.AuthEnableRequest{}},
	} {
		g.must(r)
	}
	return g
}

// manyPuts is nested transactions of 64 puts each. Up to 63 are within the limits of a request.
func manyPuts(round, nested int, lease int64) *pb.InternalRaftRequest {
	var all []*pb.RequestOp
	for i := range nested {
		var puts []*pb.RequestOp
		for k := range 64 {
			op := putOp(fmt.Sprintf("app/%d/%d/%d", round, i, k))
			op.GetRequestPut().Lease = lease
			puts = append(puts, op)
		}
		all = append(all, txnOp(puts, nil))
	}
	return by("app", txn(all...))
}

// allocated measures the work of f. Each permission check and each value that is read allocates.
func allocated(f func()) (objects, bytes uint64) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.Mallocs - before.Mallocs, after.TotalAlloc - before.TotalAlloc
}

// The work of puts and renewals does not depend on how many keys their lease has.
func TestWorkOfPutsWithALease(t *testing.T) {
	for version := range NewestVersion + 1 {
		g := tenant(t)
		g.version = version
		g.must(by("app", grantLease(7, 3600)))
		work := func(round int) (objects uint64) {
			objects, _ = allocated(func() {
				g.must(manyPuts(round, 1, 7))
				for range 64 {
					if o := g.execute(Renew("app", 7)); o.Err != nil {
						t.Fatal(o.Err)
					}
				}
			})
			return objects
		}
		small := work(0)
		g.must(manyPuts(1, 32, 7))
		if large := work(2); large > 2*small {
			t.Errorf("version %d: %d allocations with 2,112 keys in the lease, and %d with 64", version, large, small)
		}
	}
}

// A value is read once, however many branches keep it.
func TestWorkOfPutsThatKeepTheValue(t *testing.T) {
	for version := range NewestVersion + 1 {
		g := tenant(t)
		g.version = version
		g.must(by("app", put("app/large", make([]byte, 1<<19), 0)))
		op := putOp("app/large")
		op.GetRequestPut().IgnoreValue = true
		for range 9 {
			op = txnOp(ops(op), ops(op))
		}
		if _, bytes := allocated(func() { g.must(by("app", txn(op))) }); bytes > 32<<20 {
			t.Errorf("version %d: 512 branches allocate %d MiB for a value of 512 KiB", version, bytes>>20)
		}
	}
}

// Deleted keys stay in the index until a compaction, and ranges pass over them.
func TestWorkOfComparesOverDeletedKeys(t *testing.T) {
	g := tenant(t)
	g.must(manyPuts(0, 63, 0))
	g.must(by("app", txn(deleteOp("app/", "app0"))))
	compares := func(end string, each int) *pb.InternalRaftRequest {
		absent := &pb.Compare{Key: []byte("app/"), RangeEnd: []byte(end), Target: pb.Compare_VERSION}
		nested := txnOp(nil, nil)
		nested.GetRequestTxn().Compare = slices.Repeat([]*pb.Compare{absent}, each)
		return by("app", txn(nested, nested, nested, nested, putOp("app/z")))
	}
	g.refuses(compares("app0", 96), errBudget)
	if _, err := g.front.View().ReadTxn(t.Context(), compares("app0", 96).Txn); err != errBudget {
		t.Errorf("at a frontend: %v", err)
	}
	g.must(compares("app/0/1", 96)) // as many ranges, over 64 of the deleted keys
	g.must(compares("app0", 2))
	g.must(by("root", compact(g.revision())))
	g.finishCompaction()
	g.must(compares("app0", 96))
}

// A read at an old revision passes over the later revisions of its key.
func TestWorkOfReadsOfHistory(t *testing.T) {
	long(t)
	g := newGroup(t, 0)
	for range 10_000 {
		g.must(put("hot", nil, 0))
	}
	reads := func(revision int64) *pb.InternalRaftRequest {
		read := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{
			RequestRange: &pb.RangeRequest{Key: []byte("hot"), Revision: revision}}}
		return txn(slices.Repeat(ops(txnOp(slices.Repeat(ops(read), 64), nil)), 63)...)
	}
	g.refuses(reads(2), errBudget)
	g.must(reads(g.revision() - 100))
}

// One operation over all keys is never refused, however many keys there are.
func TestOnePassFitsTheBudget(t *testing.T) {
	g := tenant(t)
	g.must(manyPuts(0, 8, 0))
	v := g.front.View()
	all := txn(deleteOp("app/", "app0")).Txn
	for _, deleted := range []bool{false, true} {
		if err := v.chargeRanges(&budget{v.backend.Entries()}, all); err != nil {
			t.Errorf("deleted %v: %v", deleted, err)
		}
		if err := v.chargeRanges(&budget{511}, all); err != errBudget {
			t.Errorf("deleted %v: 512 keys cost less than 512 units: %v", deleted, err)
		}
		g.must(by("app", txn(deleteOp("app/", "app0"))))
	}
}

// etcd decodes the user, with the names of all its roles, for each permission check.
func TestWorkOfPermissionChecks(t *testing.T) {
	long(t)
	g := tenant(t)
	for i := range 4 {
		name := fmt.Sprintf("%30000d", i)
		g.must(by("root", addRole(name)))
		g.must(by("root", grantRole("app", name)))
	}
	g.refuses(manyPuts(0, 63, 0), errBudget)
	g.must(manyPuts(0, 1, 0))
}

// etcd expands the roles of all users at each change of users or roles.
func TestWorkOfSharedRoles(t *testing.T) {
	long(t)
	g := newGroup(t, 0)
	m := &metadata{compacted: neverCompacted, authRevision: 1, roles: []*authpb.Role{{Name: []byte("shared")}}}
	for i := range 512 {
		m.roles[0].KeyPermission = append(m.roles[0].KeyPermission, &authpb.Permission{Key: fmt.Appendf(nil, "%03d", i)})
		if i <= 256 {
			m.users = append(m.users, &authpb.User{Name: fmt.Append(nil, i), Roles: []string{"shared"}[:min(i, 1)]})
		}
	}
	g.front.install(g.front.View().History(), m)
	g.refuses(grantRole("0", "shared"), errGrants)
	g.refuses(permit("shared", authpb.Permission_READ, "more", ""), errGrants)

	if _, err := newGroup(t, 1).importFile(export(t, g.front)); err != nil {
		t.Errorf("an import at the limit: %v", err)
	}
	m.users[0].Roles = []string{"shared"}
	g.front.install(g.front.View().History(), m)
	if _, err := newGroup(t, 1).importFile(export(t, g.front)); !errors.Is(err, errImportedGrants) {
		t.Errorf("an import above the limit: %v", err)
	}
}

// mayUseLease and KeyReader agree with etcd's check of each key.
func TestLeasePermissionsAreEtcds(t *testing.T) {
	d := rand.New(rand.NewPCG(1, 2))
	key := func() string { return string(rune('a'+d.IntN(8))) + []string{"", "", "\x00", "m"}[d.IntN(4)] }
	outcomes := map[bool]int{}
	for range 20 {
		g := tenant(t)
		for range 6 {
			end := []string{"", key(), key(), key(), "\x00"}[d.IntN(5)]
			g.do(by("root", permit("app", authpb.Permission_Type(d.IntN(3)), key(), end))) // it may be invalid
		}
		for id := range int64(10) {
			g.must(by("root", grantLease(id+1, 60)))
			for range d.IntN(4) {
				g.must(by("root", put(key(), nil, id+1)))
			}
			v := g.front.View()
			found, _ := v.Lease(id+1, true)
			denied := slices.ContainsFunc(found.Keys, func(key string) bool {
				return v.Auth.IsPutPermitted(v.user("app"), []byte(key)) != nil
			})
			outcomes[denied]++
			hidden := slices.ContainsFunc(found.Keys, func(key string) bool {
				return v.Auth.IsRangePermitted(v.user("app"), []byte(key), nil) != nil
			})
			if err := v.KeyReader(v.user("app"))(found.Keys); (err != nil) != hidden {
				t.Fatalf("reading keys %q: %v", found.Keys, err)
			}
			if err := g.execute(Renew("app", id+1)).Err; errors.Is(err, auth.ErrPermissionDenied) != denied {
				t.Fatalf("keys %q, intervals %q: %v", found.Keys, v.permissionsOf("app").intervals, err)
			}
		}
	}
	if outcomes[true] < 20 || outcomes[false] < 20 {
		t.Errorf("denied: %v", outcomes)
	}
}
