package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
)

// TestMoveAndBack: what etcdctl has saved of a real etcd is imported, is changed, is saved again and is restored by
// etcdutl. Each store answers as the one before it, at old revisions too. PRIME_ETCD_MOVE is the number of changes.
func TestMoveAndBack(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	changes, _ := strconv.Atoi(os.Getenv("PRIME_ETCD_MOVE"))
	changes = max(changes, 100)
	old := testcluster.StartEtcd(t, 1, "")
	client := testcluster.Client(t, old.Endpoints...)
	scribble(t, client, changes)
	addUsers(testcluster.Within(t), client)
	want, file := answers(t, old.Endpoints[0]), save(t, old.Endpoints[0])
	old.Stop()

	c := testcluster.Start(t, testcluster.Options{Unserved: true})
	f := c.Fronts[0]
	var result struct{ Revision, Keys, Leases, Users int64 }
	out := testcluster.PrimeEtcd.Must(t, "import", file, "--dir", f.Dir, "--json", "--keep-revisions")
	if err := json.Unmarshal([]byte(out), &result); err != nil || result.Leases != 2 || result.Users != 2 ||
		want[0] != fmt.Sprintf("revision %d with %d keys", result.Revision, result.Keys) {
		t.Errorf("import of %s says %s (%v)", want[0], out, err)
	}
	refused(t, 1, "import into a new cluster", "import", file, "--dir", f.Dir)
	testcluster.PrimeEtcd.Must(t, "quota", "3GiB", "--dir", f.Dir) // a front's key needs no password
	if err := c.Serve(testcluster.Within(t), f); err != nil {
		t.Fatal(err)
	}
	equal(t, "after the import", answers(t, f.URL), want)

	scribble(t, as(t, "root", f.URL), changes)
	want, file = answers(t, f.URL), save(t, f.URL)
	c.Stop()
	equal(t, "back in etcd", answers(t, testcluster.StartEtcd(t, 1, file).Endpoints[0]), want)
	t.Logf("%d answers are equal, at %s", len(want), want[0])
}

// as is a client with a user's password.
func as(t *testing.T, user, url string) *clientv3.Client {
	return testcluster.ClientWith(t, clientv3.Config{Endpoints: []string{url}, Username: user, Password: "of-" + user})
}

func save(t *testing.T, url string) string {
	file := filepath.Join(t.TempDir(), "snapshot.db")
	testcluster.Etcdctl.Must(t, "--endpoints", url, "--user", "root:of-root", "--dial-timeout",
		testcluster.Patience.String(), "snapshot", "save", file)
	return file
}

// scribble makes random changes, with two new leases, a large value, and a compaction on the way.
func scribble(t *testing.T, c *clientv3.Client, changes int) {
	ctx := t.Context()
	leases := []clientv3.LeaseID{0, 0, must(c.Grant(ctx, 7200)).ID, must(c.Grant(ctx, 9000)).ID}
	key := func() string {
		return fmt.Sprintf("%s/%d", []string{"app", "other"}[rand.IntN(2)], rand.IntN(changes/4))
	}
	for i := range changes {
		put := clientv3.OpPut(key(), fmt.Sprint("value\x00", i), clientv3.WithLease(leases[rand.IntN(len(leases))]))
		both := clientv3.OpTxn(nil, []clientv3.Op{put, clientv3.OpPut("count", fmt.Sprint(i))}, nil)
		must(c.Do(ctx, []clientv3.Op{put, put, both, clientv3.OpDelete(key())}[rand.IntN(4)]))
		if i == changes/3 {
			revision := must(c.Put(ctx, "large", strings.Repeat("x", 1200<<10))).Header.Revision
			must(c.Compact(ctx, revision-1, clientv3.WithCompactPhysical()))
		}
	}
	must(c.Delete(ctx, "count")) // the last revision is that of no key
}

func addUsers(ctx context.Context, c *clientv3.Client) {
	for user, role := range map[string]string{"root": "root", "anna": "reader"} {
		must(c.RoleAdd(ctx, role))
		must(c.UserAdd(ctx, user, "of-"+user))
		must(c.UserGrantRole(ctx, user, role))
	}
	must(c.RoleGrantPermission(ctx, "reader", "app/", "app0", clientv3.PermissionType(clientv3.PermRead)))
	must(c.AuthEnable(ctx))
}

// answers is what a store says to root, to anna and to strangers, as lines. The first has the revision.
func answers(t *testing.T, url string) []string {
	ctx, root := t.Context(), as(t, "root", url)
	now := must(root.Get(ctx, "", clientv3.WithPrefix()))
	lines := []string{fmt.Sprintf("revision %d with %d keys", now.Header.Revision, now.Count)}
	add := func(what ...any) { lines = append(lines, fmt.Sprintln(what...)) }
	oldest := (<-root.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(1))).CompactRevision
	add("compacted at", oldest)
	for i := range int64(10) {
		revision := oldest + i*(now.Header.Revision-oldest)/9
		for _, kv := range must(root.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(revision))).Kvs {
			add("at", revision, describe(kv))
		}
	}
	for response := range root.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(oldest+1)) {
		for _, e := range response.Events {
			add(e.Type, describe(e.Kv))
		}
		if n := len(response.Events); n > 0 && response.Events[n-1].Kv.ModRevision == now.Header.Revision {
			break
		}
	}
	var leases []string
	for _, l := range must(root.Leases(ctx)).Leases {
		lease := must(root.TimeToLive(ctx, l.ID, clientv3.WithAttachedKeys()))
		slices.SortFunc(lease.Keys, slices.Compare)
		leases = append(leases, fmt.Sprintf("lease %d of %d s, alive: %v, %q", l.ID, lease.GrantedTTL, lease.TTL > 0,
			lease.Keys))
	}
	lines = append(lines, slices.Sorted(slices.Values(leases))...)
	for _, user := range must(root.UserList(ctx)).Users {
		add("user", user, must(root.UserGet(ctx, user)).Roles)
	}
	for _, role := range must(root.RoleList(ctx)).Roles {
		add("role", role, must(root.RoleGet(ctx, role)).Perm)
	}
	for _, client := range []*clientv3.Client{as(t, "anna", url), testcluster.Client(t, url)} {
		_, inside := client.Get(ctx, "app/1")
		_, outside := client.Get(ctx, "other/1")
		_, writing := client.Put(ctx, "app/1", "")
		add(client.Username, inside, outside, writing)
	}
	return lines
}

func describe(kv *mvccpb.KeyValue) string {
	return fmt.Sprintf("%s=%.20q (%d bytes), made %d, changed %d, version %d, lease %d", kv.Key, kv.Value, len(kv.Value),
		kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease)
}

func equal(t *testing.T, when string, got, want []string) {
	t.Helper()
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Fatalf("%s, answer %d is\n%s\nand was\n%s", when, i, got[i], want[i])
		}
	}
	if len(got) != len(want) {
		t.Fatalf("%s there are %d answers, and were %d", when, len(got), len(want))
	}
}
