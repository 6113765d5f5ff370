package front

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/crypto/bcrypt"

	"github.com/primebft/prime/cmd/prime-etcd/internal/verified/verifiedtest"
)

// running is a front on a port of its own.
type running struct {
	*Server
	address, url string
}

func serve(t *testing.T, o Options, change ...func(*limits)) running {
	t.Helper()
	l := usualLimits()
	l.request, l.quorum, l.reconnect = time.Minute, time.Minute, time.Minute // the machine may be busy
	for _, f := range change {
		f(&l)
	}
	o.BcryptCost = bcrypt.MinCost
	s := must(newServer(o, l))
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	served := make(chan error)
	go func() { served <- s.Serve(listener) }()
	t.Cleanup(func() {
		if err := errors.Join(s.Close(), <-served); err != nil {
			t.Error(err)
		}
	})
	r := running{s, listener.Addr().String(), "http://" + listener.Addr().String()}
	if o.TLS != nil {
		r.url = "https://" + r.address
	}
	return r
}

// start makes a cluster with one front.
func start(t *testing.T, change ...func(*limits)) (running, context.Context) {
	t.Parallel()
	return serve(t, Options{Store: verifiedtest.Start(t, 1)[0]}, change...), patient(t)
}

func patient(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func (r running) dial(t *testing.T, c clientv3.Config) *clientv3.Client {
	t.Helper()
	c.Endpoints, c.Logger, c.MaxCallSendMsgSize = []string{r.url}, quiet, 8<<20
	client := must(clientv3.New(c))
	t.Cleanup(func() { client.Close() })
	return client
}

func (r running) client(t *testing.T) *clientv3.Client { return r.dial(t, clientv3.Config{}) }

// as is a client of a user whose password is his name.
func (r running) as(t *testing.T, user string) *clientv3.Client {
	return r.dial(t, clientv3.Config{Username: user, Password: user})
}

// fetch makes a GET, or a POST if there is a body. Headers are names and values in turn.
func (r running) fetch(t *testing.T, c *tls.Config, path, body string, headers ...string) *http.Response {
	t.Helper()
	method := http.MethodPost
	if body == "" {
		method = http.MethodGet
	}
	request := must(http.NewRequestWithContext(patient(t), method, r.url+path, strings.NewReader(body)))
	for i := 0; i < len(headers); i += 2 {
		request.Header.Set(headers[i], headers[i+1])
	}
	transport := &http.Transport{TLSClientConfig: c.Clone(), ForceAttemptHTTP2: true, DisableKeepAlives: true}
	response := must(transport.RoundTrip(request))
	t.Cleanup(func() { response.Body.Close() })
	return response
}

func says(t *testing.T, r *http.Response, code int, parts ...string) string {
	t.Helper()
	body := string(must(io.ReadAll(r.Body)))
	for _, part := range append(parts, "") {
		if r.StatusCode != code || !strings.Contains(body, part) {
			t.Errorf("%s: %d %s; want %d with %q", r.Request.URL.Path, r.StatusCode, body, code, part)
			break
		}
	}
	return body
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func errorOf[T any](_ T, err error) error { return err }

func is(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%v; want %v", got, want)
	}
}
