package admin

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestForeignHostOnLoopback(t *testing.T) {
	t.Parallel()
	loopback, lan := &net.TCPAddr{IP: net.IPv6loopback}, &net.TCPAddr{IP: net.ParseIP("192.0.2.1")}
	replica, named := Handler(stub(inOrder)), checkHost(newSource(stub(inOrder)).handler(), "r1.example:8100")
	for _, test := range []struct {
		handler http.Handler
		local   net.Addr
		host    string
		tls     *tls.ConnectionState
		want    int
	}{
		{replica, loopback, "page.example:8100", nil, 421},
		{replica, loopback, "localhost.page.example", nil, 421},
		{replica, loopback, "127.0.0.1.page.example", nil, 421},
		{replica, loopback, "LOCALHOST.:8100", nil, 200},
		{replica, loopback, "[::1]:8100", nil, 200},
		{replica, loopback, "192.0.2.1", nil, 200},
		{replica, loopback, "r1.example", new(tls.ConnectionState), 200},
		{replica, lan, "r1.example", nil, 200},
		{named, loopback, "r1.example:9000", nil, 200},
		{named, loopback, "page.example", nil, 421},
	} {
		for _, path := range []string{"/", "/metrics", "/healthz", "/readyz"} {
			ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, test.local)
			r, w := httptest.NewRequestWithContext(ctx, http.MethodGet, path, nil), httptest.NewRecorder()
			r.Host, r.TLS = test.host, test.tls
			if test.handler.ServeHTTP(w, r); w.Code != test.want {
				t.Errorf("%s%s at %v: status %d, want %d", test.host, path, test.local, w.Code, test.want)
			}
		}
	}
}

func TestServerRefusesForeignHost(t *testing.T) {
	t.Parallel()
	_, address := serve(t)
	r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address, nil)
	r.Host, r.Close = "page.example", true
	response, err := new(http.Transport).RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusMisdirectedRequest {
		t.Errorf("status %d", response.StatusCode)
	}
}
