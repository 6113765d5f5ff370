package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/admin"
	"github.com/primebft/prime/api"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/receipt"
)

// register counts the updates "add". Its state has no lock, so the race detector checks which goroutine queries it.
type register struct {
	count, version int
	answer         []byte // reused by each query
	paused         latch  // Deliver waits while a test holds it
}

func (r *register) Deliver(batch []app.Record) [][]byte {
	r.paused.Lock()
	defer r.paused.Unlock()
	return app.Func(func(record app.Record) []byte {
		if string(record.Payload) == "add" {
			r.count++
		}
		return fmt.Appendf(nil, "%d v%d", r.count, r.version)
	}).Deliver(batch)
}

func (r *register) Query(payload []byte) ([]byte, bool) {
	r.answer = fmt.Appendf(r.answer[:0], "%d v%d", r.count, r.version)
	if string(payload) == "panic" {
		panic("in a query")
	}
	return r.answer, string(payload) == "get"
}

func (r *register) NewestVersion() int { return 1 }

func (r *register) Version(version int, _ uint64) error {
	r.version = version
	return nil
}

// savedRegister has snapshots, whose format depends on the version.
type savedRegister struct{ register }

func (r *savedRegister) Snapshot() (app.Snapshot, error) {
	return app.Bytes(fmt.Appendf(nil, "%d %d", r.count, r.version)), nil
}

func (r *savedRegister) Restore(from io.Reader) error {
	_, err := fmt.Fscan(from, &r.count, &r.version)
	return err
}

// endpoints is a cluster with a client and a follower, which were loaded from their own files.
type endpoints struct {
	*plan
	replicas   []*prime.Replica
	client     *client.Client
	follower   *follow.Follower
	last, copy *savedRegister // of the last replica and of the follower
	followed   follow.Config
	saved      chan uint32 // the epoch in the client's file at each call of its OnChange
}

func newEndpoints(t *testing.T) *endpoints {
	skipIfShort(t)
	e := &endpoints{copy: &savedRegister{}, saved: make(chan uint32, 8)}
	e.plan = newPlan(t, 1, 0, func(c *config.Cluster, n *config.Node) {
		replicasSubmit(c, n)
		c.AnyClient, c.AnyReader = true, true // the keys are created later
	})
	for i := range 4 {
		e.last = &savedRegister{}
		e.replicas = append(e.replicas, e.open(t, i+1, e.last))
	}
	file, key := e.files(t)
	cfg, err := client.Load(file, key)
	if err != nil {
		t.Fatal(err)
	}
	cfg.OnChange = func(config.Cluster) { e.saved <- epochIn(t, file) }
	e.client = testcluster.Dial(t, cfg)
	e.followed = e.loadFollower(t)
	e.follower = openFollower(t, e.followed, e.copy)
	return e
}

// files creates a copy of the first cluster.toml and a key.
func (e *endpoints) files(t *testing.T) (file, key string) {
	dir := t.TempDir()
	file, key = filepath.Join(dir, config.ClusterFile), filepath.Join(dir, "client.key")
	_, err := client.CreateKey(key)
	if err = errors.Join(err, os.WriteFile(file, e.current().Encode(), 0o644)); err != nil {
		t.Fatal(err)
	}
	return file, key
}

func (e *endpoints) loadFollower(t *testing.T) follow.Config {
	cfg, err := follow.Load(e.files(t))
	if err != nil {
		t.Fatal(err)
	}
	cfg.Dir, cfg.Receipts = t.TempDir(), true
	return cfg
}

func (e *endpoints) conns() map[string]api.Conn {
	return map[string]api.Conn{"replica": e.replicas[3].Conn(), "follower": e.follower.Conn(), "client": e.client.Conn()}
}

func epochIn(t *testing.T, file string) uint32 {
	c, err := config.LoadCluster(file)
	if err != nil {
		t.Error(err)
	}
	return c.Epoch
}

func wantAnswer(t *testing.T, name string, c api.Conn, want string) api.Answer {
	t.Helper()
	a, err := c.Query(within(t), []byte("get"))
	if err != nil || string(a.Value) != want {
		t.Errorf("the %s answers %q, want %q: %v", name, a.Value, want, err)
	}
	return a
}

// TestConn: a replica, a follower and a client give the same results and errors.
//
//make:test-race
func TestConn(t *testing.T) { vtime.Test(t, testConn) }

func testConn(t *testing.T) {
	e, ctx, count := newEndpoints(t), within(t), 0
	answers := map[string]api.Answer{} // by their value
	for name, c := range e.conns() {
		count++
		want := fmt.Sprint(count, " v0")
		first, err := c.Submit(ctx, []byte("add"))
		if err != nil || string(first.Value) != want {
			t.Fatalf("%s: %+v, %v", name, first, err)
		}
		clear(first.Value) // the caller's own
		again, err := c.Resume(ctx, first.Seq, []byte("add"))
		if err != nil || string(again.Value) != want || again.Ordinal != first.Ordinal {
			t.Errorf("the %s resumes with %+v, %v", name, again, err)
		}
		for reader, c := range e.conns() {
			if answers[want+reader] = wantAnswer(t, reader, c, want); answers[want+reader].Ordinal < first.Ordinal {
				t.Errorf("the %s answers %+v after ordinal %d", reader, answers[want+reader], first.Ordinal)
			}
		}
		for payload, want := range map[string]error{"add": api.ErrNoQuery, "panic": api.ErrQueryFailed,
			strings.Repeat("x", 1<<17): api.ErrOversized} {
			if _, err := c.Query(ctx, []byte(payload)); !errors.Is(err, want) {
				t.Errorf("%s: query %.5s: %v, want %v", name, payload, err, want)
			}
		}
		if _, err := c.Submit(ctx, make([]byte, 1<<17)); !errors.Is(err, api.ErrOversized) {
			t.Errorf("%s: a large update: %v", name, err)
		}
	}
	for key, a := range answers {
		if !strings.HasPrefix(key, string(a.Value)) {
			t.Errorf("the answer %s has become %s", key, a.Value)
		}
	}
	_, _, _ = e.replicas[3].CloseNow(), e.follower.Close(), e.client.Close()
	for name, c := range e.conns() {
		_, submit := c.Submit(ctx, []byte("add"))
		if _, query := c.Query(ctx, []byte("get")); !errors.Is(submit, api.ErrClosed) || !errors.Is(query, api.ErrClosed) {
			t.Errorf("the closed %s: %v, %v", name, submit, query)
		}
	}
}

// TestQueryWhileBehind: a replica or follower that lacks acknowledged updates answers only when it has them.
func TestQueryWhileBehind(t *testing.T) { vtime.Test(t, testQueryWhileBehind) }

func testQueryWhileBehind(t *testing.T) {
	e := newEndpoints(t)
	e.last.paused.Lock()
	e.copy.paused.Lock()
	resume := sync.OnceFunc(func() { e.last.paused.Unlock(); e.copy.paused.Unlock() })
	defer resume()
	var last client.Result
	for range 3 {
		var err error
		if last, err = e.client.Submit(within(t), []byte("add"), client.Via(1)); err != nil {
			t.Fatal(err)
		}
	}
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := e.follower.Wait(cancelled, last.Ordinal); !errors.Is(err, context.Canceled) {
		t.Errorf("waiting for an ordinal that is not applied: %v", err)
	}
	var reads sync.WaitGroup
	for name, c := range e.conns() {
		if a, err := c.Query(cancelled, []byte("get")); !errors.Is(err, context.Canceled) {
			t.Errorf("a cancelled query of the %s: %q, %v", name, a.Value, err)
		}
		reads.Go(func() { wantAnswer(t, name, c, "3 v0") })
	}
	wantAnswer(t, "first replica", e.replicas[0].Conn(), "3 v0")
	resume()
	if err := e.follower.Wait(within(t), last.Ordinal); err != nil || e.follower.Status().Applied < last.Ordinal {
		t.Errorf("after waiting for ordinal %d: %+v, %v", last.Ordinal, e.follower.Status(), err)
	}
	reads.Wait()
}

// TestConnsFollowReconfiguration: queries see the new application version before any update does, the files are kept
// current, and a follower's receipt verifies against the first configuration.
func TestConnsFollowReconfiguration(t *testing.T) { vtime.Test(t, testConnsFollowReconfiguration) }

func testConnsFollowReconfiguration(t *testing.T) {
	often(t)
	e, ctx := newEndpoints(t), within(t)
	first, replaying := e.current(), e.loadFollower(t)
	withoutSnapshots := openFollower(t, replaying, &register{})
	if _, err := e.follower.Submit(ctx, []byte("add")); err != nil {
		t.Fatal(err)
	}
	e.reconfigure(t, config.Edits{Settings: []string{"application_version=1"}})
	for name, c := range e.conns() {
		if a := wantAnswer(t, name, c, "1 v1"); a.Epoch != 2 {
			t.Errorf("the %s answers in epoch %d", name, a.Epoch)
		}
	}
	wantAnswer(t, "follower without snapshots", withoutSnapshots.Conn(), "1 v1")
	select {
	case epoch := <-e.saved:
		if followed := epochIn(t, e.followed.ClusterFile); epoch != 2 || followed != 2 {
			t.Errorf("the client has saved epoch %d, and the follower epoch %d", epoch, followed)
		}
	case <-ctx.Done():
		t.Fatal("OnChange was not called")
	}
	withoutSnapshots.Close()
	var err error
	if replaying.Cluster, err = config.LoadCluster(replaying.ClusterFile); err != nil || replaying.Cluster.Epoch != 2 {
		t.Fatalf("the saved epoch is %d: %v", replaying.Cluster.Epoch, err)
	}
	wantAnswer(t, "restarted follower without snapshots", openFollower(t, replaying, &register{}).Conn(), "1 v1")

	result, err := e.follower.Submit(ctx, []byte("add"))
	if err != nil {
		t.Fatal(err)
	}
	if result, err = e.follower.Resume(ctx, result.Seq, []byte("add")); err != nil {
		t.Fatal(err)
	}
	wantAnswer(t, "follower", e.follower.Conn(), "2 v1")
	trust := receipt.Trust{Cluster: first, Operators: e.who.Keys, Quorum: 1}
	for _, replicas := range []string{"running", "stopped"} { // the second receipt needs no replica
		r, err := receipt.Get(ctx, result)
		if err != nil {
			t.Fatalf("with %s replicas: %v", replicas, err)
		}
		if verdict, err := r.Verify(trust); err != nil || string(r.Result) != "2 v1" {
			t.Errorf("with %s replicas: %+v, %v", replicas, verdict, err)
		}
		for _, r := range e.replicas {
			r.CloseNow()
		}
	}
}

// TestQueriesUnsupportedLocally covers applications without Query, and followers without a state.
func TestQueriesUnsupportedLocally(t *testing.T) { vtime.Test(t, testQueriesUnsupportedLocally) }

func testQueriesUnsupportedLocally(t *testing.T) {
	p, cfg := planForReader(t, 0)
	conns := []api.Conn{p.open(t, 1, echo).Conn(), openFollower(t, cfg, echo).Conn()}
	cfg.Stateless = true
	for i, c := range append(conns, openFollower(t, cfg, &register{}).Conn()) {
		if _, err := c.Query(within(t), []byte("get")); !errors.Is(err, api.ErrQueriesUnsupported) {
			t.Errorf("case %d: %v", i, err)
		}
	}
}

func TestFollowerHealthHidesPanics(t *testing.T) { vtime.Test(t, testFollowerHealthHidesPanics) }

func testFollowerHealthHidesPanics(t *testing.T) {
	const payload = "hunter2"
	p, cfg := planForReader(t, 0)
	r := p.open(t, 1, echo)
	f := openFollower(t, cfg, app.Func(func(r app.Record) []byte {
		if string(r.Payload) == payload {
			panic(payload)
		}
		return nil
	}))
	if _, err := submit(within(t), r, []byte(payload)); err != nil {
		t.Fatal(err)
	}
	<-f.Done()
	w := httptest.NewRecorder()
	admin.FollowerHandler(f).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/healthz", nil))
	if body := w.Body.String(); strings.Contains(body, payload) || !strings.Contains(body, "panicked") ||
		!strings.Contains(f.Err().Error(), payload) {
		t.Errorf("/healthz says %q, and Err %q; only Err may have the panic's text", body, f.Err())
	}
}

func TestFollowerMetrics(t *testing.T) { vtime.Test(t, testFollowerMetrics) }

func testFollowerMetrics(t *testing.T) {
	p, cfg := planForReader(t, 0)
	p.open(t, 1, echo)
	f := openFollower(t, cfg, echo)
	result, err := f.Submit(within(t), []byte("one"))
	if err != nil {
		t.Fatal(err)
	}
	want := func(path string, code int, lines ...string) string {
		t.Helper()
		w := httptest.NewRecorder()
		admin.FollowerHandler(f).ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		for _, line := range lines {
			if w.Code != code || !strings.Contains("\n"+w.Body.String(), "\n"+line+"\n") {
				t.Errorf("%s: want %d with %q, got %d:\n%s", path, code, line, w.Code, w.Body)
			}
		}
		return w.Body.String()
	}
	want("/healthz", http.StatusOK, "ok")
	want("/metrics", http.StatusOK, "prime_follower_running 1", "prime_follower_connected_replicas 1")
	f.Close()
	if err := f.Wait(within(t), result.Ordinal); !errors.Is(err, follow.ErrClosed) {
		t.Errorf("waiting at a closed follower: %v", err)
	}
	want("/healthz", http.StatusServiceUnavailable, follow.ErrClosed.Error())
	metrics := want("/metrics", http.StatusOK, "prime_follower_running 0",
		fmt.Sprint("prime_follower_applied_ordinal ", f.Status().Applied))
	page, _ := os.ReadFile("../../docs/develop/reads.md")
	for line := range strings.Lines(metrics) {
		name, _, _ := strings.Cut(line, " ")
		if strings.HasPrefix(name, "prime_") && !strings.Contains(string(page), "`"+name+"`") {
			t.Errorf("docs/develop/reads.md does not describe %s", name)
		}
	}
}
