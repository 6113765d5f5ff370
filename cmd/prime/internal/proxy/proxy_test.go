package proxy

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/rpc/outcome"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vnet"
	"github.com/primebft/prime/receipt"
)

func TestUpdatesQueriesAndReceipts(t *testing.T) {
	run(t, config.NewestRules, func(t *testing.T, f *fixture) {
		f.config.Receipts = true
		c := f.start()
		c.want("1", "POST /v1/updates", "add")
		c.want("2", "POST /v1/updates", "add", "Transfer-Encoding", "chunked")
		c.want("2", "POST /v1/queries", "get")
		for _, payload := range []string{"", "<html><script></script>", "\x00\xff\r\n"} {
			c.want(payload, "POST /v1/updates", payload, "Accept", "text/html")
		}
		r, err := receipt.Read(strings.NewReader(c.ok("POST /v1/updates?receipt=true", "add")))
		check(t, err)
		_, err = r.Verify(receipt.Trust{Cluster: f.Config()})
		check(t, err)
		check(t, r.CheckPayload([]byte("add")))
		c.want("ready\n", "GET /readyz", "", "Authorization", "")
		if text := c.ok("GET /metrics", ""); !strings.Contains(text, `{code="ok",operation="update"} 6`) ||
			!strings.Contains(text, "prime_proxy_replicas_connected 4") {
			t.Errorf("wrong metrics:\n%s", text)
		}
	})
}

//make:test-slow
func TestTicketExecutesOnceAtAnyProxy(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, config.NewestRules, func(t *testing.T, f *fixture) {
		issuer, proxies := f.start(), []*caller{f.start(), f.start()}
		request := "PUT /v1/updates/" + issuer.ok("POST /v1/tickets", "add")
		issuer.want("0", "POST /v1/queries", "get")
		issuer.stop()
		f.Reconfigure(config.Edits{Settings: []string{"limits.sessions=20000"}})
		var callers sync.WaitGroup
		for i := range 8 {
			callers.Go(func() { proxies[i%2].want("1", request, "add") })
		}
		callers.Wait()
		proxies[0].want("2", "POST /v1/updates", "add")
		f.start().want("1", request, "add")
		proxies[0].fails("422 wrong-ticket unknown", request, "another payload")
	})
}

// TestQuietProxyIssuesFreshTickets: other users of the key can make old numbers expire, so a ticket needs a recent one.
//
//make:test-slow
func TestQuietProxyIssuesFreshTickets(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, config.NewestRules, func(t *testing.T, f *fixture) {
		c := f.start()
		vtime.Elapse(20 * time.Second)
		number, _ := c.proxy.tickets.check(c.ok("POST /v1/tickets", "add"), []byte("add"))
		if age := time.Since(time.UnixMicro(int64(number))); age > 10*time.Second {
			t.Errorf("the ticket's number is %v old", age)
		}
	})
}

//make:test-slow
func TestConcurrentReceiptsAfterChange(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, config.NewestRules, func(t *testing.T, f *fixture) {
		f.config.Receipts = true
		first, c := f.Config(), f.start()
		f.Replace(4)
		var callers sync.WaitGroup
		for range 100 {
			callers.Go(func() {
				r, err := receipt.Read(strings.NewReader(c.ok("POST /v1/updates?receipt=true", "add")))
				if err == nil {
					_, err = r.Verify(receipt.Trust{Cluster: first})
				}
				if err != nil {
					t.Error(err)
				}
			})
		}
		callers.Wait()
	})
}

// TestTicketFormat pins the format, because callers store tickets across upgrades.
func TestTicketFormat(t *testing.T) {
	key, payload := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), []byte("add")
	const ticket = "7-c3a75d6a2cdaf0f5c411ee6c84adb1fe"
	for i, c := range []struct {
		key     ed25519.PrivateKey
		cluster byte
		ticket  string
	}{{key, 1, ticket}, {key, 2, ticket}, {client.NewKey(), 1, ticket}, {key, 1, "1" + ticket}, {key, 1, ""}} {
		k, err := newTicketKey(c.key, [32]byte{c.cluster})
		check(t, err)
		if number, ok := k.check(c.ticket, payload); ok != (i == 0) || ok && number != 7 {
			t.Errorf("case %d: number %d, accepted %v", i, number, ok)
		}
	}
}

//make:test-slow
func TestTicketsNeedSharedKeys(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, 7, func(t *testing.T, f *fixture) {
		c := f.start()
		if e := c.fails("501 unsupported no", "POST /v1/tickets", "add"); !strings.Contains(e.Message, "rules") {
			t.Errorf("the error has no remedy: %s", e.Message)
		}
		c.want("1", "POST /v1/updates", "add")
		f.Reconfigure(config.Edits{Settings: []string{"rules=8"}})
		c.want("1", "POST /v1/queries", "get")
		c.want("2", "PUT /v1/updates/"+c.ok("POST /v1/tickets", "add"), "add")
	})
}

// TestUnknownOutcomeHasTicket: after a timeout or a shutdown, the caller can finish its update at another proxy.
//
//make:test-slow
func TestUnknownOutcomeHasTicket(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, config.NewestRules, func(t *testing.T, f *fixture) {
		c := f.start()
		c.want("1", "POST /v1/updates", "add")
		f.Kill(3)
		f.Kill(4)
		timedOut := c.fails("504 timeout unknown", "POST /v1/updates?timeout=0.5", "add")
		c.fails("504 timeout no", "POST /v1/queries?timeout=0.5", "get")
		c.fails("503 unavailable no", "GET /readyz", "")
		time.AfterFunc(time.Second, c.stop)
		stopped := c.fails("503 unavailable unknown", "POST /v1/updates", "add")
		f.Restart(3)
		f.Restart(4)
		c = f.start()
		c.ok("PUT /v1/updates/"+timedOut.Ticket, "add")
		c.ok("PUT /v1/updates/"+stopped.Ticket, "add")
		c.want("3", "POST /v1/queries", "get")
	})
}

func TestRefusalsExecuteNothing(t *testing.T) {
	run(t, config.NewestRules, func(t *testing.T, f *fixture) {
		const update = "POST /v1/updates"
		f.startUnconnected().fails("503 unavailable no", update+"?timeout=0.1", "add")
		c := f.start()
		for _, header := range []string{"", "Bearer", "Bearer " + testToken + "0", "Basic " + testToken} {
			c.fails("401 unauthorized no", update, "add", "Authorization", header)
			c.fails("401 unauthorized no", "GET /metrics", "", "Authorization", header)
		}
		c.fails("401 unauthorized unknown", "PUT /v1/updates/1-0", "add", "Authorization", "")
		c.fails("403 browser no", update, "add", "Origin", "null")
		c.fails("403 browser no", "GET /readyz", "", "Sec-Fetch-Site", "same-origin")
		c.fails("404 not-found no", "POST //v1/../v1/updates", "add")
		c.fails("404 not-found unknown", "PUT //v1/updates/1-0", "add")
		c.fails("413 too-large no", "POST /v1/tickets", strings.Repeat("x", f.config.UpdateBytes+1))
		c.fails("405 wrong-method no", "GET /v1/updates", "add")
		for _, query := range strings.Fields("timeout=0 timeout=61 timeout=NaN timeout=1&timeout=2 receipt=x ticket=1") {
			c.fails("400 bad-request no", update+"?"+query, "add")
		}
		c.fails("400 bad-request no", update, "add", "Content-Encoding", "gzip")
		c.fails("400 bad-request no", update, host.CheckpointRequest)
		c.fails("400 bad-request no", "POST /v1/tickets", host.Filler)
		c.fails("501 unsupported no", update+"?receipt=true", "add")
		c.fails("422 not-a-query no", "POST /v1/queries", "add")
		c.fails("422 query-failed no", "POST /v1/queries", "panic")
		c.fails("413 too-large no", update, strings.Repeat("x", f.config.UpdateBytes+1))
		c.fails("413 too-large no", "POST /v1/tickets", strings.Repeat("x", maxBody+1), "Transfer-Encoding", "chunked")
		c.want("0", update, "get")
	})
}

func TestExecutedAfterClientErrors(t *testing.T) {
	for cause, want := range map[error]string{
		client.ErrResultLost:     "410 yes, 410 yes",
		client.ErrSessionExpired: "410 no, 410 unknown",
		client.ErrNotAdmitted:    "403 no, 403 unknown",
		client.ErrOverloaded:     "503 no, 503 unknown",

		&client.OutcomeUnknownError{Cause: errors.Join(outcome.ErrCongested,
			context.DeadlineExceeded)}: "503 unknown, 503 unknown",
		&client.OutcomeUnknownError{Cause: client.ErrOverloaded}:  "503 unknown, 503 unknown",
		&client.OutcomeUnknownError{Cause: client.ErrNotAdmitted}: "403 unknown, 403 unknown",
	} {
		status, plain := describe(opUpdate, cause)
		ticketStatus, ticketed := describe(opTicketedUpdate, cause)
		if got := fmt.Sprintf("%d %s, %d %s", status, plain.Executed, ticketStatus, ticketed.Executed); got != want {
			t.Errorf("%v: %s, want %s", cause, got, want)
		}
	}
}

func (c *caller) dial() net.Conn {
	conn, err := vnet.Dial(c.t.Context(), nil, "tcp", c.address)
	check(c.t, err)
	c.t.Cleanup(func() { conn.Close() })
	return conn
}

// announce starts a request whose body never arrives.
func (c *caller) announce(size int) net.Conn {
	conn := c.dial()
	fmt.Fprintf(conn, "POST /v1/updates HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer %s\r\nContent-Length: %d\r\n\r\n",
		testToken, size)
	synctest.Wait()
	return conn
}

// wantRaw expects a response within a virtual second of the given time, because each dial takes a round trip.
func (c *caller) wantRaw(conn net.Conn, status int, after time.Duration) {
	c.t.Helper()
	begun, line := time.Now(), make([]byte, len("HTTP/1.1 200"))
	_, err := io.ReadFull(conn, line)
	if took := time.Since(begun); string(line) != fmt.Sprint("HTTP/1.1 ", status) || (took-after).Abs() > time.Second {
		c.t.Errorf("got %q after %v (%v), want status %d after %v", line, took, err, status, after)
	}
}

//make:test-slow
func TestLimits(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, config.NewestRules, func(t *testing.T, f *fixture) {
		c := f.start()
		c.wantRaw(c.announce(maxBody+1), 413, 0)
		for size, count := range map[int]int{0: maxRequests, maxBody / 2: 2 * maxBodies / maxBody} {
			var last net.Conn
			for range count {
				last = c.announce(size + 1)
				fmt.Fprint(last, strings.Repeat("x", size))
			}
			vtime.Elapse(100 * time.Millisecond)
			refused := c.announce(2)
			fmt.Fprint(refused, "x")
			c.wantRaw(refused, 429, 0)
			c.fails("429 busy no", "POST /v1/updates", "add")
			c.ok("GET /metrics", "")
			c.wantRaw(last, 400, readTimeout)
			synctest.Wait()
			c.want("0", "POST /v1/updates", "get")
		}
		authenticated, anonymous, begun := c.announce(1), c.dial(), time.Now()
		for range maxConnections {
			c.dial()
			synctest.Wait()
		}
		if _, err := anonymous.Read(make([]byte, 1)); err == nil || time.Since(begun) > readTimeout/2 {
			t.Errorf("the oldest connection without a token stayed open for %v", time.Since(begun))
		}
		c.wantRaw(authenticated, 400, readTimeout)
	})
}

func TestUnfinishedBodiesLeaveRoom(t *testing.T) {
	run(t, config.NewestRules, func(t *testing.T, f *fixture) {
		c := f.start()
		for range maxBodies / maxBody {
			c.announce(maxBody)
			fmt.Fprintf(c.dial(), "POST /v1/updates HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer %s\r\n"+
				"Transfer-Encoding: chunked\r\n\r\n1\r\nx\r\n", testToken)
		}
		c.want("1", "POST /v1/updates", "add")
	})
}

//make:test-slow
func TestIdleConnectionsAreClosedFirst(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, config.NewestRules, func(t *testing.T, f *fixture) {
		c := f.start()
		const request = "HEAD /readyz HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer " + testToken + "\r\n\r\n"
		active := c.announce(1)
		for range maxConnections - 1 {
			conn := c.dial()
			fmt.Fprint(conn, request)
			c.wantRaw(conn, 200, 0)
		}
		newcomers := []net.Conn{c.dial(), c.dial(), c.dial()}
		synctest.Wait()
		for _, conn := range newcomers {
			fmt.Fprint(conn, request)
			c.wantRaw(conn, 200, 0)
		}
		fmt.Fprint(active, "x")
		c.wantRaw(active, 200, 0)
	})
}

// TestHalfClose: net/http cancels a request's context when the caller closes its sending side.
func TestHalfClose(t *testing.T) {
	run(t, config.NewestRules, func(t *testing.T, f *fixture) {
		c := f.start()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		for _, want := range []int{200, 503} {
			w, begun := httptest.NewRecorder(), time.Now()
			r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/v1/updates", strings.NewReader("add"))
			r.Header.Set("Authorization", "Bearer "+testToken)
			if c.proxy.ServeHTTP(w, r); w.Code != want || time.Since(begun) > halfCloseGrace {
				t.Errorf("status %d after %v, want %d", w.Code, time.Since(begun), want)
			}
			f.Kill(3)
			f.Kill(4)
		}
	})
}
