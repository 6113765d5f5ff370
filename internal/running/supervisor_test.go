package running

import (
	"context"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/running/invocation"
)

// TestSupervisor: systemd hears that the replica is ready, lives and stops, in that order.
func TestSupervisor(t *testing.T) {
	dir := t.TempDir()
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(dir, "notify"), Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	if err := socket.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	t.Setenv("NOTIFY_SOCKET", socket.LocalAddr().String())
	t.Setenv("WATCHDOG_USEC", "300000")
	t.Setenv("WATCHDOG_PID", "")
	cfg := testcluster.New(t, testcluster.Options{}).Load(1)
	silent := app.Func(func(app.Record) []byte { return nil })
	r, err := prime.Open(cfg, silent)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan error, 1)
	go func() {
		ended <- new(runner).serve(invocation.New(ctx, nil, io.Discard, io.Discard), cfg, r, nil)
	}()
	hear := func(want string) {
		t.Helper()
		for b := make([]byte, 4096); ; {
			n, err := socket.Read(b)
			if err != nil {
				t.Fatalf("systemd never heard %s: %v", want, err)
			}
			if strings.Contains("\n"+string(b[:n])+"\n", "\n"+want) {
				return
			}
		}
	}
	hear("READY=1\n")
	hear("STATUS=r1, running; view 1, ordinal ")
	hear("WATCHDOG=1\n")
	stop()
	hear("STOPPING=1\n")
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

func TestWatchdogFollowsLiveness(t *testing.T) {
	t.Chdir(t.TempDir())
	socket, err := net.ListenPacket("unixgram", "notify")
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	t.Setenv("NOTIFY_SOCKET", "notify")
	t.Setenv("WATCHDOG_USEC", "30000000")
	t.Setenv("WATCHDOG_PID", "")
	for _, live := range []bool{true, false} {
		NewSupervisor(slog.Default()).informWhileLive(func() (string, bool) { return "text", live })()
		b := make([]byte, 100)
		if n, _, err := socket.ReadFrom(b); err != nil || strings.Contains(string(b), "WATCHDOG=1") != live {
			t.Errorf("live %v: %q, %v", live, b[:n], err)
		}
	}
}

func TestHungShutdownIsAbandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		c, began := new(runner), time.Now()
		c.drain.Store(int64(time.Minute))
		err := c.withDeadline(ctx, func() error { <-t.Context().Done(); return nil })
		if took := time.Since(began); err == nil || took != time.Hour+time.Minute+exitMargin {
			t.Errorf("after %s: %v", took, err)
		}
	})
}
