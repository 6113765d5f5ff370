package proxy

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/receipt"
)

// queried is the response to a query, and the time that it took in whole seconds.
type queried struct {
	status  int
	body    string
	ordinal uint64
	took    time.Duration
}

// query sends a query without a connection. The end of ctx is a caller that hangs up.
func (c *caller) query(ctx context.Context, parameters, payload string) queried {
	w, begun := httptest.NewRecorder(), time.Now()
	r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/v1/queries?"+parameters, strings.NewReader(payload))
	r.Header.Set("Authorization", "Bearer "+testToken)
	c.proxy.ServeHTTP(w, r)
	ordinal, _ := strconv.ParseUint(w.Header().Get("Prime-Ordinal"), 10, 64)
	return queried{w.Code, w.Body.String(), ordinal, time.Since(begun).Round(time.Second)}
}

// idleState returns the counter once the cluster is idle. An update can be followed by an ordinal without updates.
func (c *caller) idleState() queried {
	vtime.Elapse(time.Second)
	return c.query(c.t.Context(), "", "get")
}

func after(ordinal uint64) string { return fmt.Sprint("after=", ordinal) }

func TestQueryWaitsForLaterOrdinal(t *testing.T) {
	run(t, config.NewestRules, func(t *testing.T, f *fixture) {
		c := f.start()
		c.want("1", "POST /v1/updates", "add")
		first := c.idleState()
		if got := c.query(t.Context(), after(first.ordinal-1), "get"); got != first || got.body != "1" {
			t.Fatalf("after a past ordinal: %+v, want %+v", got, first)
		}
		var writer sync.WaitGroup
		defer writer.Wait()
		writer.Go(func() {
			vtime.Elapse(2 * time.Second)
			c.want("2", "POST /v1/updates", "add")
		})
		next := c.query(t.Context(), after(first.ordinal), "get")
		if next.body != "2" || next.ordinal <= first.ordinal || next.took != 2*time.Second {
			t.Fatalf("with an update after 2 s: %+v", next)
		}
		next = c.idleState()
		// An ordinal of the future is what a caller has after a reset.
		for _, ordinal := range []uint64{next.ordinal, math.MaxUint64} {
			want := queried{http.StatusOK, "2", next.ordinal, time.Second}
			if got := c.query(t.Context(), after(ordinal)+"&timeout=1", "get"); got != want {
				t.Errorf("in an idle cluster: %+v, want %+v", got, want)
			}
		}
		c.fails("422 not-a-query no", "POST /v1/queries?after=0", "add")
		if text := c.ok("GET /metrics", ""); !strings.Contains(text, `{code="ok",operation="waiting_query"} 4`) {
			t.Errorf("wrong metrics:\n%s", text)
		}
		f.Kill(3)
		f.Kill(4)
		got := c.query(t.Context(), after(next.ordinal)+"&timeout=1", "get")
		if got.status != http.StatusGatewayTimeout || got.took != 2*time.Second {
			t.Errorf("without a quorum: %+v, want a timeout after the wait and a whole timeout", got)
		}
	})
}

// A proxy that took a wait for silence would fail /readyz, or probe, which orders a claim and so ends every wait.
//
//make:test-slow
func TestWaitIsNoSignOfStall(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, config.NewestRules, func(t *testing.T, f *fixture) {
		c := f.start()
		c.want("1", "POST /v1/updates", "add")
		want := c.idleState()
		want.took = 20 * time.Second
		impatient, hangUp := context.WithTimeout(t.Context(), time.Second)
		defer hangUp()
		var callers sync.WaitGroup
		callers.Go(func() { c.query(impatient, after(want.ordinal)+"&timeout=10", "get") })
		callers.Go(func() {
			if got := c.query(t.Context(), after(want.ordinal), "get"); got != want {
				t.Errorf("got %+v, want %+v", got, want)
			}
		})
		vtime.Elapse(stalledAfter + time.Second)
		c.ok("GET /readyz", "")
		if n := c.proxy.waiting.inProgress(); n != 1 {
			t.Errorf("%d queries wait after one of two callers has hung up", n)
		}
		callers.Wait()
	})
}

//make:test-slow
func TestLimitsOfWaitingQueries(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, config.NewestRules, func(t *testing.T, f *fixture) {
		c := f.start()
		c.want("1", "POST /v1/updates", "add")
		var callers sync.WaitGroup
		fill := func(count int, payload string, status int, body string) {
			waiting := after(c.idleState().ordinal)
			for range count {
				callers.Go(func() {
					got := c.query(t.Context(), waiting, payload)
					if got.status != status || !strings.Contains(got.body, body) || got.took > time.Second {
						t.Errorf("got %+v, want status %d with %q", got, status, body)
					}
				})
			}
			vtime.Elapse(100 * time.Millisecond)
			c.fails("429 busy no", "POST /v1/queries?"+waiting, "get")
			c.ok("POST /v1/queries", "get")
		}
		fill(maxWaiting, "get", http.StatusOK, "2")
		c.want("2", "POST /v1/updates", "add")
		callers.Wait()
		size := f.config.UpdateBytes
		fill(maxWaitingBytes/size, strings.Repeat("x", size), http.StatusServiceUnavailable, errStopping.Error())
		c.stop()
		callers.Wait()
	})
}

func TestShutdownEndsWaitAtOnce(t *testing.T) {
	run(t, config.NewestRules, func(t *testing.T, f *fixture) {
		c := f.start()
		var callers sync.WaitGroup
		defer callers.Wait()
		callers.Go(func() { c.fails("503 unavailable no", "POST /v1/queries?"+after(math.MaxUint64), "get") })
		vtime.Elapse(100 * time.Millisecond)
		begun := time.Now()
		if c.stop(); time.Since(begun) >= drainTime {
			t.Errorf("the shutdown took %v", time.Since(begun))
		}
	})
}

func TestReceiptsOfQueries(t *testing.T) {
	run(t, config.NewestRules, func(t *testing.T, f *fixture) {
		f.config.Receipts = true
		c := f.start()
		c.fails("422 not-a-query no", "POST /v1/queries?receipt=true", "add")
		c.fails("422 query-failed no", "POST /v1/queries?receipt=true", "panic")
		c.want("1", "POST /v1/updates", "add") // the refused payload was not executed
		for _, request := range []string{"POST /v1/queries", "POST /v1/updates",
			"PUT /v1/updates/" + c.ok("POST /v1/tickets", "get")} {
			for parameter, payload := range map[string]string{"": "", "&with_payload=true": "get"} {
				r, err := receipt.Read(strings.NewReader(c.ok(request+"?receipt=true"+parameter, "get")))
				check(t, err)
				_, err = r.Verify(receipt.Trust{Cluster: f.Config()})
				check(t, err)
				check(t, r.CheckPayload([]byte("get")))
				if string(r.Result) != "1" || string(r.Payload) != payload {
					t.Errorf("%s with %q: result %q, payload %q", request, parameter, r.Result, r.Payload)
				}
			}
		}
		got := c.query(t.Context(), "receipt=true", "get")
		r, err := receipt.Read(strings.NewReader(got.body))
		check(t, err)
		if got.ordinal != r.Ordinal-1 {
			t.Errorf("a query that was executed within ordinal %d claims to reflect all of %d", r.Ordinal, got.ordinal)
		}
	})
}

func TestInvalidParametersOfQueries(t *testing.T) {
	runWithoutCluster(t, func(t *testing.T, f *fixture) {
		c := f.startWithWait(0)
		for _, query := range strings.Fields("after= after=-1 after=1.5 after=18446744073709551616 after=1&after=2 " +
			"after=1&receipt=true with_payload=true receipt=true&with_payload=x") {
			c.fails("400 bad-request no", "POST /v1/queries?"+query, "get")
		}
		c.fails("400 bad-request no", "POST /v1/updates?after=1", "add")
		c.fails("400 bad-request no", "POST /v1/tickets?receipt=true", "add")
		c.fails("501 unsupported no", "POST /v1/queries?receipt=true", "get")
	})
}
