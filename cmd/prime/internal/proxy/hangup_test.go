package proxy

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/config"
)

// A Unix socket distinguishes a caller that has gone from one that has only stopped sending.
//
//make:test-slow
func TestHangup(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	path := filepath.Join(t.TempDir(), "s")
	l, _, err := Endpoint{Socket: path}.Open()
	check(t, err)
	defer l.Close()
	for want, leave := range map[time.Duration]func(*net.UnixConn) error{
		0: (*net.UnixConn).Close, halfCloseGrace: (*net.UnixConn).CloseWrite,
	} {
		remote, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: path})
		check(t, err)
		defer remote.Close()
		socket, err := l.Accept()
		check(t, err)
		defer socket.Close()
		check(t, leave(remote))
		run(t, config.NewestRules, func(t *testing.T, f *fixture) {
			c := f.start()
			f.Isolate(1, 2)
			ctx, cancel := context.WithCancel(c.proxy.open.add(t.Context(), socket))
			cancel() // as net/http does at the end of the stream
			r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/v1/updates", strings.NewReader("add"))
			r.Header.Set("Authorization", "Bearer "+testToken)
			begun := time.Now()
			if c.proxy.ServeHTTP(httptest.NewRecorder(), r); time.Since(begun).Round(time.Second) != want {
				t.Errorf("the request ended after %v, want %v", time.Since(begun), want)
			}
		})
	}
}
