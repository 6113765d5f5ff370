package releases

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime/internal/lab/wait"
)

// caller submits updates through a proxy, one at a time.
type caller struct {
	t       *testing.T
	http    http.Client
	queries bool // the application answers the query ?PAYLOAD with the result of that update
	count   atomic.Int64
	stop    func()   // returns when the last update has its result
	updates []update // without their indexes; read them after stop
}

// proxy starts a release's proxy with the cluster's client.key, and a caller.
func (c *replicas) proxy(r *release) *caller {
	c.t.Helper()
	socket := filepath.Join(c.t.TempDir(), "s")
	spawn(c.t, r.program(c.t, "prime"), "proxy", "--dir", c.Dir, "--socket", socket).WaitLine("ready")
	p := &caller{t: c.t, queries: c.kind == "sql"}
	p.http.Transport = &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
	var stopped atomic.Bool
	var running sync.WaitGroup
	running.Go(func() {
		for !stopped.Load() {
			if err := p.submit(); err != nil {
				c.t.Errorf("the proxy of %s: %v", r.name, err)
				return
			}
		}
	})
	p.stop = func() { stopped.Store(true); running.Wait() }
	c.t.Cleanup(p.stop)
	return p
}

func (p *caller) submit() error {
	payload := fmt.Sprint("proxy ", p.count.Load())
	ticket, err := p.request(http.MethodPost, "tickets", payload)
	if err != nil {
		return err
	}
	u, err := p.request(http.MethodPut, "updates/"+string(ticket.Value), payload)
	if err != nil {
		return err
	}
	if p.queries {
		answer, err := p.request(http.MethodPost, "queries", "?"+payload)
		if err != nil {
			return err
		}
		if string(answer.Value) != string(u.Value) {
			return fmt.Errorf("the query after %+v returns %+v", u, answer)
		}
	}
	p.updates = append(p.updates, u)
	p.count.Add(1)
	return nil
}

// request repeats a request after the responses that the manual calls temporary.
func (p *caller) request(method, path, payload string) (u update, failure error) {
	ctx, cancel := context.WithTimeout(p.t.Context(), patience)
	defer cancel()
	temporary := []int{http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusGatewayTimeout}
	err := wait.Poll(ctx, func() error {
		var status int
		if u, status, failure = p.exchange(ctx, method, path, payload); slices.Contains(temporary, status) {
			return failure
		}
		return nil
	})
	if err != nil {
		return u, err
	}
	return u, failure
}

func (p *caller) exchange(ctx context.Context, method, path, payload string) (u update, status int, err error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://localhost/v1/"+path, strings.NewReader(payload))
	if err != nil {
		return u, 0, err
	}
	response, err := p.http.Do(request)
	if err != nil {
		return u, 0, err
	}
	defer response.Body.Close()
	u.Payload = payload
	u.Ordinal, _ = strconv.ParseUint(response.Header.Get("Prime-Ordinal"), 10, 64) // a ticket has none
	if u.Value, err = io.ReadAll(response.Body); err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: %s: %s", method, path, response.Status, u.Value)
	}
	return u, response.StatusCode, err
}

// more waits until so many more updates were acknowledged.
func (p *caller) more(count int64) {
	p.t.Helper()
	count += p.count.Load()
	wait.Within(p.t, patience, func() error {
		if got := p.count.Load(); got < count && !p.t.Failed() {
			return fmt.Errorf("the proxy has acknowledged %d updates, want %d", got, count)
		}
		return nil
	})
	if p.t.Failed() {
		p.t.FailNow()
	}
}

// endCaller stops a caller, and returns its updates. It finds each one in the ordinal that the proxy has named.
func (c *replicas) endCaller(p *caller) []update {
	c.t.Helper()
	p.stop()
	places := map[string][]update{}
	for at, r := range c.records(p.updates[len(p.updates)-1].Ordinal) {
		places[string(r.Payload)] = append(places[string(r.Payload)], update{Ordinal: at.Ordinal, Index: at.Index})
	}
	for i, u := range p.updates {
		found := places[u.Payload]
		if len(found) != 1 || found[0].Ordinal != u.Ordinal {
			c.t.Fatalf("the proxy has acknowledged %+v, and the stream has it at %+v", u, found)
		}
		p.updates[i].Index = found[0].Index
	}
	return p.updates
}
