package equal

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/lease/leasepb"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified/verifiedtest"
)

const missingLease = 99

func check(err error) { must(0, err) }

func login(address, user string) *clientv3.Client {
	return must(clientv3.New(clientv3.Config{Endpoints: []string{address}, Username: user, Password: user,
		Logger: zap.NewNop()}))
}

func databaseOf(dir string) string { return filepath.Join(dir, "member", "snap", "db") }

func copyOf(t *testing.T, dir string) string {
	copied := t.TempDir()
	check(os.CopyFS(copied, os.DirFS(dir)))
	return copied
}

// stoppedMember returns a data directory at revision 7, and its database at revision 4, before authentication.
func stoppedMember(t *testing.T) (dir string, earlier []byte) {
	dir, ctx := t.TempDir(), t.Context()
	session := func(run func(c *clientv3.Client, address string)) {
		address, stop := startEtcdIn(t, dir)
		defer stop()
		c := login(address, "")
		defer c.Close()
		run(c, address)
	}
	var lease clientv3.LeaseID
	session(func(c *clientv3.Client, _ string) {
		lease = must(c.Grant(ctx, 3600)).ID
		must(c.Put(ctx, "a", "1"))
		must(c.Put(ctx, "leased", "1", clientv3.WithLease(lease)))
		must(c.Put(ctx, "a", "2"))
	})
	earlier = must(os.ReadFile(databaseOf(dir)))
	session(func(c *clientv3.Client, address string) {
		must(c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision("a"), "=", 4)).Then(clientv3.OpPut("b", "1")).Commit())
		must(c.Put(ctx, "gone", "1", clientv3.WithLease(must(c.Grant(ctx, 7200)).ID)))
		must(c.Delete(ctx, "gone"))
		for _, name := range []string{"root", "ann"} {
			must(c.UserAdd(ctx, name, name))
			must(c.RoleAdd(ctx, name))
			must(c.UserGrantRole(ctx, name, name))
		}
		must(c.RoleGrantPermission(ctx, "ann", "a", "c", clientv3.PermissionType(clientv3.PermReadWrite)))
		must(c.AuthEnable(ctx))
		ann := login(address, "ann")
		defer ann.Close()
		if _, err := ann.Revoke(ctx, lease); err == nil { // the request is in the write-ahead log nevertheless
			t.Fatal("a lease was revoked without permission")
		}
	})
	return dir, earlier
}

// describe returns what a server answers about its state from a revision on, and to some writes.
func describe(ctx context.Context, address string, from int64) string {
	var all strings.Builder
	root, ann := login(address, "root"), login(address, "ann")
	defer root.Close()
	defer ann.Close()
	dump := func(revision int64) int64 {
		r, err := root.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(revision))
		if fmt.Fprintln(&all, "at", revision, err); err != nil {
			return 0
		}
		for _, kv := range r.Kvs {
			fmt.Fprintf(&all, "%s=%s %d %d %d %d\n", kv.Key, kv.Value, kv.CreateRevision, kv.ModRevision, kv.Version,
				kv.Lease%missingLease) // the import detaches a key from that lease
		}
		return r.Header.Revision
	}
	for revision := dump(0); revision >= from; revision-- {
		dump(revision)
	}
	leases := map[clientv3.LeaseID]string{}
	for _, l := range must(root.Leases(ctx)).Leases {
		if r := must(root.TimeToLive(ctx, l.ID, clientv3.WithAttachedKeys())); l.ID != 0 {
			leases[l.ID] = fmt.Sprintf("%d %s", r.GrantedTTL, r.Keys)
		}
	}
	fmt.Fprintln(&all, leases)
	for _, user := range must(root.UserList(ctx)).Users {
		fmt.Fprintln(&all, user, must(root.UserGet(ctx, user)).Roles)
	}
	for _, role := range must(root.RoleList(ctx)).Roles {
		fmt.Fprintln(&all, role, must(root.RoleGet(ctx, role)).Perm)
	}
	for _, key := range []string{"a", "b", "m", "z"} {
		_, err := ann.Put(ctx, key, "new")
		fmt.Fprintln(&all, key, err)
	}
	dump(0)
	return all.String()
}

func revision(main, sub int64) []byte {
	return mvcc.RevToBytes(mvcc.Revision{Main: main, Sub: sub}, mvcc.NewRevBytes())
}

// record is a change of a database. A nil value deletes the key, and a nil key deletes the bucket.
type record struct {
	bucket     string
	key, value []byte
}

func encoded(m proto.Message) []byte { return must(proto.Marshal(m)) }

func written(key string, main, sub, create, version, lease int64) record {
	return record{"key", revision(main, sub), encoded(&mvccpb.KeyValue{Key: []byte(key), Value: []byte("edited"),
		CreateRevision: create, ModRevision: main, Version: version, Lease: lease})}
}

func deleted(key string, main int64) record {
	return record{"key", append(revision(main, 0), 't'), encoded(&mvccpb.KeyValue{Key: []byte(key)})}
}

func edit(database string, records []record) {
	db := must(bbolt.Open(database, 0o600, &bbolt.Options{NoSync: true}))
	check(errors.Join(db.Update(func(tx *bbolt.Tx) error {
		for _, r := range records {
			switch b := tx.Bucket([]byte(r.bucket)); {
			case r.key == nil:
				check(tx.DeleteBucket([]byte(r.bucket)))
			case r.value == nil:
				check(b.Delete(r.key))
			default:
				check(b.Put(r.key, r.value))
			}
		}
		return nil
	}), db.Close()))
}

// tolerance is a database that etcd serves. The import must serve the same from a revision on, and report a repair.
type tolerance struct {
	records []record
	from    int64
	report  string
}

func tolerances() map[string]tolerance {
	scheduled := func(main int64) record { return record{"meta", schema.ScheduledCompactKeyName, revision(main, 0)} }
	lease := func(key byte, l *leasepb.Lease) record { return record{"lease", []byte{7: key}, encoded(l)} }
	odd := []*authpb.Permission{{PermType: 2, Key: []byte("z"), RangeEnd: []byte("y")}, {PermType: 7, Key: []byte("m")},
		{PermType: 2, RangeEnd: []byte("b")}}
	return map[string]tolerance{
		"intact":                {nil, 1, ""},
		"missing lease":         {[]record{written("b", 8, 0, 5, 2, missingLease)}, 1, `missing leases`},
		"unfinished compaction": {[]record{scheduled(7), {"key", revision(2, 0), nil}}, 1, "completed compactions"},
		"compacted last revision": {[]record{scheduled(7), {"key", revision(6, 0), nil},
			{"key", append(revision(7, 0), 't'), nil}}, 1, "completed compactions"},
		"revision without a key": {[]record{{"key", revision(20, 0), []byte{}}, scheduled(20)}, 1, "revision 20"},
		"gap":                    {[]record{written("c", 12, 0, 9, 1, 0)}, 1, "gaps in the history"},
		"second tombstone":       {[]record{deleted("gone", 8)}, 8, `"gone" at revision 8`},
		"deleted and put at once": {[]record{deleted("b", 8), written("b", 8, 1, 8, 1, 0)}, 8,
			`"b" at revision 8`},
		"skipped version": {[]record{written("leased", 8, 0, 3, 5, 0)}, 8, `"leased" at revision 8`},
		"odd leases": {[]record{lease(0, &leasepb.Lease{TTL: 3600}), lease(1, &leasepb.Lease{ID: 1, TTL: 600}),
			lease(2, &leasepb.Lease{ID: 1, TTL: 900, RemainingTTL: 800})}, 1, "repeated leases: 2"},
		"missing role": {[]record{{"authRoles", []byte("ann"), nil}}, 1, `"ann" of user "ann"`},
		"odd permissions, and a user without options": {[]record{
			{"authRoles", []byte("ann"), encoded(&authpb.Role{Name: []byte("ann"), KeyPermission: odd})},
			{"authUsers", []byte("old"), encoded(&authpb.User{Name: []byte("old")})},
			{"auth", schema.AuthRevisionKeyName, nil}}, 1, ""},
		"missing buckets": {[]record{{bucket: "lease"}, {bucket: "alarm"}, {bucket: "auth"}, {bucket: "authUsers"},
			{bucket: "authRoles"}, {bucket: "key"}}, 1, ""},
	}
}

// TestImportServesWhatEtcdServes starts etcd on a data directory, and imports a copy of that.
func TestImportServesWhatEtcdServes(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	member, earlier := stoppedMember(t)
	for name, c := range tolerances() {
		t.Run(name, func(t *testing.T) {
			dir := copyOf(t, member)
			edit(databaseOf(dir), c.records)
			c.compare(t, dir)
		})
	}
	t.Run("writes only in the log", func(t *testing.T) {
		dir := copyOf(t, member)
		check(os.WriteFile(databaseOf(dir), earlier, 0o600))
		tolerance{from: 1, report: "replayed committed writes"}.compare(t, dir)
	})
	t.Run("outdated checksum", func(t *testing.T) {
		dir := copyOf(t, member)
		check(os.WriteFile(databaseOf(dir), append(must(os.ReadFile(databaseOf(dir))), make([]byte, 32)...), 0o600))
		tolerance{from: 1, report: "not its checksum"}.compare(t, dir)
	})
}

func (c tolerance) compare(t *testing.T, dir string) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	state := verifiedtest.Start(t, 1)[0]
	file, report, err := must(store.ReadWAL(databaseOf(dir))).Replay(state.Dir())
	check(err)
	imported, err := state.Import(ctx, file, true, nil)
	if report += imported.Repairs; err != nil || !strings.Contains(report, c.report) || c.report == "" && report != "" {
		t.Fatalf("import: %v; it reports %q, want %q", err, report, c.report)
	}
	address, _ := startEtcdIn(t, dir)
	if got, want := describe(ctx, serve(t, state), c.from), describe(ctx, address, c.from); got != want {
		t.Error(differ("the imported state", want, got))
	}
}
