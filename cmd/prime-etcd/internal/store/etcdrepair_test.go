package store

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"google.golang.org/protobuf/proto"
)

// These databases cannot be compared with etcd's answers: the repair changes them, or etcd 3.7 cannot open the file.
// Each is imported with and without its history, into every version of the store.
func TestImportRepairs(t *testing.T) {
	encoded := func(m proto.Message) []byte {
		b, _ := proto.Marshal(m)
		return b
	}
	path := memberDatabase(t, newGroup(t, 0).front, func(keys, _ *bbolt.Bucket) error {
		tx, alarm := keys.Tx(), &pb.AlarmMember{MemberID: 1, Alarm: pb.AlarmType_NOSPACE}
		role := &authpb.Role{Name: []byte("r\xff"), KeyPermission: []*authpb.Permission{{Key: []byte("a")}}}
		return errors.Join(
			keys.Put(revisionKey(0), encoded(&mvccpb.KeyValue{Key: []byte("unread")})),
			keys.Put(revisionKey(1), encoded(&mvccpb.KeyValue{Key: []byte("a"), CreateRevision: 1, Version: 1})),
			keys.Put(revisionKey(2), encoded(&mvccpb.KeyValue{Key: []byte("b"), Lease: 9})),
			keys.Put(revisionKey(3), encoded(&mvccpb.KeyValue{Key: []byte("b"), CreateRevision: 3, Version: 1, Lease: 9})),
			keys.Put(revisionKey(4), nil),
			tx.Bucket(schema.Alarm.Name()).Put(encoded(alarm), nil),
			tx.Bucket(schema.AuthRoles.Name()).Put(role.Name, encoded(role)),
			tx.Bucket(schema.AuthUsers.Name()).Put([]byte("u"), []byte("\x0a\x01u\x1a\x02r\xff")))
	})
	for run := range 2 * (NewestVersion + 1) {
		g, raise := newGroup(t, 1), func(old int64) (int64, error) { return old, nil }
		if g.version = run / 2; run%2 == 0 {
			raise = nil
		}
		got, err := ReadSnapshot(path, 5, 600_000, raise, func(r Request, _, _ int64) error { return g.execute(r).Err })
		for _, want := range []string{"versions of keys: 2", "missing leases; as in etcd, they never expire: 1",
			"alarms NOSPACE", `UTF-8: 1 (first: "r\xff")`, `"b" at revision 3`} {
			if err != nil || !strings.Contains(got.Repairs, want) {
				t.Fatalf("run %d: %v; the report lacks %q:\n%s", run, err, want, got.Repairs)
			}
		}
		g.must(put("c", nil, 0))
		g.has("abc")
		g.same()
		m, _ := g.front.View().metadata()
		if g.revision() != 5 || !slices.Equal(m.users[0].Roles, []string{string(m.roles[0].Name)}) {
			t.Errorf("run %d: revision %d, users %v, roles %v", run, g.revision(), m.users, m.roles)
		}
	}
}

// History that the import discards does not count against the quota.
func TestImportOfHistoryAboveTheQuota(t *testing.T) {
	from, g := newGroup(t, 0), newGroup(t, 0)
	for range 20 {
		from.must(put("a", make([]byte, 10_000), 0))
	}
	g.execute(SetQuota("", 100_000))
	raise := func(old int64) (int64, error) { return old + fallbackStep, nil }
	_, err := ReadSnapshot(export(t, from.front), 5, 600_000, raise, func(r Request, _, _ int64) error {
		return g.execute(r).Err
	})
	if err != nil {
		t.Fatal(err)
	}
	g.has("a")
}

func TestImportOfAnotherDatabase(t *testing.T) {
	path := memberDatabase(t, newGroup(t, 0).front, func(keys, _ *bbolt.Bucket) error {
		_, err := keys.Tx().CreateBucket([]byte("logs"))
		for _, bucket := range schema.AllBuckets {
			err = errors.Join(err, keys.Tx().DeleteBucket(bucket.Name()))
		}
		return err
	})
	if _, err := newGroup(t, 1).importFile(path); err == nil || !strings.Contains(err.Error(), "not an etcd 3 database") {
		t.Errorf("got %v", err)
	}
}
