package front

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/cmd/prime-etcd/internal/token"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified/verifiedtest"
	"github.com/primebft/prime/internal/lab/wait"
)

func long(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
}

// A token that is used every second for ten lifetimes costs ten reports per lifetime, or none in store version 0.
func TestTokensAreExtendedByUse(t *testing.T) {
	const ttl = 300 * time.Second
	for _, shares := range []bool{true, false} {
		var shared store.Tokens
		table, now := func() *store.Tokens { return &shared }, time.Unix(1_800_000_000, 0)
		here, elsewhere := newSessions(ttl, table), newSessions(ttl, table)
		c, reports := token.Claims{User: "ada", Expires: now.Add(ttl)}, 0
		for range 3000 {
			if now = now.Add(time.Second); now.After(here.use(c, now)) {
				t.Fatalf("it has expired in use, at %v", now)
			}
			for _, use := range here.take(now.UnixMilli()) {
				if reports++; shares {
					shared.Put(use.Used, use)
				}
			}
		}
		if shares && reports != 100 {
			t.Errorf("%d reports", reports)
		}
		if later := now.Add(ttl * 9 / 10); later.After(elsewhere.use(c, later)) == shares {
			t.Errorf("shared: %v; the other frontend disagrees", shares)
		}
		for range 2 { // the first attempt does not revive it
			if later := now.Add(ttl + time.Second); !later.After(here.use(c, later)) {
				t.Error("an unused token has not expired")
			}
		}
	}
}

func TestExtendedTokenIsValidAtEveryFrontend(t *testing.T) {
	long(t)
	t.Parallel()
	stores, ctx := verifiedtest.Start(t, 2), patient(t)
	first, second := serve(t, Options{Store: stores[0], TokenTTL: time.Hour}), serve(t, Options{Store: stores[1]})
	first.upkeep.exitTimeout = time.Minute
	a, b := first.client(t), second.dial(t, clientv3.Config{MaxUnaryRetries: 1})
	enableAuth(ctx, a)
	claims, _ := first.tokens.Check(must(a.Authenticate(ctx, "ada", "ada")).Token)
	// usedOnce returns a token whose signed lifetime is over, and that was used when it had some time left.
	usedOnce := func(left time.Duration) (string, store.TokenID) {
		claims.Expires = time.Now().Add(-time.Minute)
		text := token.Sign(stores[0].Key(), first.cluster, claims)
		is(t, errorOf(b.Get(bearing(ctx, text), "ada")), rpctypes.ErrInvalidAuthToken)
		first.upkeep.sessions.use(claims, claims.Expires.Add(-left))
		return text, claims.ID()
	}
	text, id := usedOnce(time.Second)
	wait.Until(t, "the token is stored", func() bool { return stores[0].Tokens().Get(id).ID == id })
	must(b.Get(bearing(ctx, text), "ada", clientv3.WithSerializable()))
	must(b.Put(bearing(ctx, text), "ada", ""))

	// A stream continues after the tables have dropped its token.
	stream := lasting(metadata.NewIncomingContext(ctx, metadata.Pairs(rpctypes.TokenFieldNameGRPC, text)))
	is(t, errorOf(first.user(stream, stores[0].View())), nil)
	if claims.Expires = time.Unix(1, 0); !first.useToken(stream, claims) || first.useToken(ctx, claims) {
		t.Error("expiry is not judged as of the beginning of the call")
	}

	// A use that gains too little to be reported is reported when the frontend stops.
	late, id := usedOnce(55 * time.Minute)
	if stores[0].Tokens().Get(id).ID == id {
		t.Error("reported early")
	}
	first.Close()
	must(b.Get(bearing(ctx, late), "ada"))

	must(second.as(t, "root").UserChangePassword(ctx, "ada", "ada"))
	is(t, errorOf(b.Get(bearing(ctx, text), "ada")), rpctypes.ErrInvalidAuthToken)
}

func TestMemberListNamesAllFrontends(t *testing.T) {
	long(t)
	t.Parallel()
	stores, ctx := verifiedtest.Start(t, 3), patient(t) // the third never serves
	a, b := serve(t, Options{Store: stores[0], Name: "a"}), serve(t, Options{Store: stores[1], Name: "b"})
	wait.Until(t, "two frontends are registered", func() bool { return len(stores[0].Frontends()) == 2 })
	list := must(a.client(t).MemberList(ctx)).Members
	if len(list) != 7 || list[0].ID != a.memberID || list[1].ID != b.memberID || list[1].Name != "b" ||
		!slices.Equal(list[1].ClientURLs, []string{b.url}) || list[2].Name != "" {
		t.Fatal(list)
	}
	alone := serve(t, Options{Store: stores[0], ListOnlySelf: true})
	if list := must(alone.client(t).MemberList(ctx)).Members; len(list) != 5 {
		t.Error(list)
	}
	b.Close()
	if list := must(a.client(t).MemberList(ctx)).Members; len(list) != 7 || list[1].Name != "b" {
		t.Error(list)
	}
}

func TestOtherFrontendsAreListedWithUsableURLs(t *testing.T) {
	urls := []string{"http://127.0.0.1:1", "http://far:1", "https://[::1]:1", "https://far:1", "http://%zz"}
	running := []store.Frontend{{Key: [32]byte{1}, Host: "here", URLs: urls}, {Key: [32]byte{2}, Name: "revoked"}}
	for _, c := range []struct{ host, url, want string }{
		{"here", "http://127.0.0.1:2", "[http://127.0.0.1:1]"},
		{"there", "http://localhost:2", "[]"},
		{"here", "http://near:2", "[http://far:1]"},
		{"here", "https://127.0.0.1:2", "[https://[::1]:1 https://far:1]"},
		{"there", "https://127.0.0.1:2", "[https://far:1]"},
	} {
		got := otherFrontends(store.Frontend{Host: c.host, URLs: []string{c.url}}, false, running, [][32]byte{{1}})
		if len(got) != 1 || fmt.Sprint(got[0].ClientURLs) != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

// The store gets one revision a second. Any number of frontends compact about as often as one, never within the
// retention, and continue when the one that compacted has stopped.
func TestCompactionSchedule(t *testing.T) {
	for _, c := range []struct {
		Compaction
		kept int64
	}{{Compaction{Period: 10 * time.Minute}, 600}, {Compaction{Period: 3 * time.Hour}, 10800},
		{Compaction{Revisions: 1000}, 1000}} {
		for _, count := range []int{1, 20} {
			start, interval := time.Unix(0, 0), int64(c.interval()/time.Second)
			frontends := slices.Repeat([]compactor{{Compaction: c.Compaction, turn: start, seen: -1}}, count)
			compacted, compactions := int64(-1), 0
			for revision := int64(1); revision < c.kept+40*interval; revision++ {
				now, i := start.Add(time.Duration(revision)*time.Second), int(revision%(interval/10))
				if i >= count || count > 1 && i < 10 && revision > c.kept+20*interval {
					continue
				}
				if target := frontends[i].next(now, revision, compacted); target != 0 {
					frontends[i].done(now, target, target)
					if compacted, compactions = target, compactions+1; revision-target < c.kept {
						t.Fatalf("%+v: compacts %d at %d", c, target, revision)
					}
				}
				if revision-compacted > c.kept+3*interval {
					t.Fatalf("%+v, %d frontends: at %d, the history begins at %d", c, count, revision, compacted)
				}
			}
			if compactions > 45 {
				t.Errorf("%+v, %d frontends: %d compactions in 40 intervals", c, count, compactions)
			}
		}
	}
}

// syncBuffer is a log that a test can read.
type syncBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *syncBuffer) count(part string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Count(b.text.String(), part)
}

func TestFullStoreIsLoggedAndCompacted(t *testing.T) {
	long(t)
	t.Parallel()
	stores, ctx, log := verifiedtest.Start(t, 2), patient(t), new(syncBuffer)
	f := serve(t, Options{Store: stores[0], Log: slog.New(slog.NewTextHandler(log, nil))})
	if s := must(f.client(t).Status(ctx, f.url)); s.DbSize < 1 {
		t.Errorf("etcdctl divides by the size: %v", s)
	}
	enableAuth(ctx, f.client(t))
	root := f.as(t, "root")
	is(t, stores[0].SetQuota(ctx, "root", 10_000), nil)
	for range 3 {
		must(root.Put(ctx, "k", strings.Repeat("v", 3000)))
	}
	is(t, errorOf(root.Put(ctx, "k", strings.Repeat("v", 3000))), rpctypes.ErrNoSpace)
	active := f.checkAlarms(nil)
	if log.count("refused a request: "+freeSpace) != 1 || log.count("alarm NOSPACE is active") == 0 {
		t.Errorf("log: %s", &log.text)
	}
	serve(t, Options{Store: stores[1], Compaction: Compaction{Period: time.Millisecond}})
	wait.Until(t, "the history is compacted", func() bool { return stores[0].View().KV.FirstRev() == 4 })
	must(root.Defragment(ctx, f.url))
	must(root.AlarmDisarm(ctx, &clientv3.AlarmMember{}))
	must(root.Put(ctx, "k", strings.Repeat("v", 3000)))
	if f.checkAlarms(active); log.count("alarm was disarmed") == 0 {
		t.Error("the end of the alarm is not logged")
	}
}

func TestRefusalsAreLoggedAtALimitedRate(t *testing.T) {
	log, start := new(syncBuffer), time.Now()
	s := &Server{refusals: refusals{to: slog.New(slog.NewTextHandler(log, nil))}}
	for second := range time.Duration(150) {
		s.refusals.logAt(start.Add(second*time.Second), "kind", "again")
	}
	for i := range 100 { // a client cannot create kinds
		s.logRefusal(t.Context(), "", refuse(fmt.Sprint("call", i), ""))
		s.logRefusal(t.Context(), "", rpctypes.ErrGRPCLeaseNotFound)
	}
	if log.count("again") != 3 || log.count("suppressed=59") != 2 || len(s.refusals.kinds) != 2 {
		t.Errorf("log: %s", &log.text)
	}
}

// unread is a stream whose client does not read.
type unread[R any] struct {
	grpc.ServerStream
	ctx context.Context
}

func (u unread[R]) Context() context.Context { return u.ctx }
func (u unread[R]) Send(*R) error            { <-u.ctx.Done(); return u.ctx.Err() }

func TestLimitedResourcesTimeOut(t *testing.T) {
	long(t)
	f, ctx := start(t)
	f.upkeep.sendTimeout = time.Millisecond
	is(t, maintenanceService{s: f.Server}.Snapshot(nil, unread[pb.SnapshotResponse]{ctx: ctx}), errSlowClient)
	is(t, kvService{s: f.Server}.RangeStream(&pb.RangeRequest{Key: []byte("k")}, unread[pb.RangeStreamResponse]{ctx: ctx}),
		errSlowClient)
	if f.snapshots.here.Load() != 0 {
		t.Error("the snapshot has kept its slot")
	}

	impatient, one := &Server{limits: limits{request: time.Millisecond}}, newTurns(1, 1)
	is(t, one.do(ctx, func() error { return impatient.inTurn(ctx, one, nil) }), rpctypes.ErrGRPCTimeout)

	c := f.client(t)
	enableAuth(ctx, c)
	endless := base64.StdEncoding.EncodeToString([]byte("$2a$31$" + strings.Repeat("a", 53)))
	must(pb.NewAuthClient(f.as(t, "root").ActiveConnection()).UserChangePassword(ctx,
		&pb.AuthUserChangePasswordRequest{Name: "ada", HashedPassword: endless}))
	if _, err := c.Authenticate(ctx, "ada", "ada"); err == nil || !strings.Contains(err.Error(), "bcrypt cost 31") {
		t.Error(err)
	}
}
