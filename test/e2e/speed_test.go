package e2e

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	library "github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/app/remote"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/follow"
)

// speedSizes are the payloads of TestSpeed, up to the default limit.
var speedSizes = []int{16, 777, 9001, 65536}

const speedCallers = 100

// TestSpeed times each interface, and checks only the results. PRIME_SPEED is the duration of each measurement. The
// output has the format of benchmarks: to compare two commits, run their tests alternately, and use benchstat.
//
//	PRIME_SPEED=500ms go test ./test/e2e -run 'TestSpeed/proxy' -v
func TestSpeed(t *testing.T) {
	window, err := time.ParseDuration(os.Getenv("PRIME_SPEED"))
	if err != nil {
		t.Skip("a measurement: set PRIME_SPEED=500ms on a quiet machine")
	}
	for _, part := range []struct {
		name string
		run  func(stopwatch)
	}{
		{"unreplicated", timeUnreplicated}, {"client", timeClient}, {"embedded", timeEmbedded}, {"proxy", timeProxy},
		{"socket", timeSocket}, {"command", timeCommand}, {"follower", timeFollower}, {"state", timeState},
		{"query-command", timeQueryCommand}, {"query-proxy", timeQueryProxy},
	} {
		t.Run(part.name, func(t *testing.T) { part.run(stopwatch{t, window}) })
	}
}

// stopwatch measures one interface.
type stopwatch struct {
	*testing.T
	window time.Duration
}

func (s stopwatch) check(err error) {
	if s.Helper(); err != nil {
		s.Fatal(err)
	}
}

// time prints the time for each of the operations that run counts.
func (s stopwatch) time(name string, run func() (count int)) {
	begun := time.Now()
	count := run()
	s.print(name, count, time.Since(begun))
}

func (s stopwatch) print(name string, count int, total time.Duration) {
	fmt.Printf("Benchmark%s/%s %d %d ns/op\n", s.Name()[len("Test"):], name, count, int(total)/count)
}

// repeat times a call that several callers repeat for the length of the window.
func (s stopwatch) repeat(name string, callers int, call func() error) {
	run := func(window time.Duration) int {
		var all sync.WaitGroup
		var count atomic.Int64
		end := time.Now().Add(window)
		for range callers {
			all.Go(func() {
				for more := true; more; more = time.Now().Before(end) && !s.Failed() {
					count.Add(1)
					if err := call(); err != nil {
						s.Errorf("%s: %v", name, err)
					}
				}
			})
		}
		all.Wait()
		return int(count.Load())
	}
	run(s.window / 4) // opens connections, and grows buffers
	s.time(name, func() int { return run(s.window) })
}

// calls times a call that must return its payload: with one caller, and with many callers and each size.
func (s stopwatch) calls(name string, call func(payload []byte) ([]byte, error)) {
	s.echo(name, 1, speedSizes[0], call)
	for _, size := range speedSizes {
		s.echo(name, speedCallers, size, call)
	}
}

// echo is one measurement of calls.
func (s stopwatch) echo(name string, callers, size int, call func(payload []byte) ([]byte, error)) {
	payload := bytes.Repeat([]byte("x"), size)
	s.repeat(fmt.Sprintf("%s/callers=%d/bytes=%d", name, callers, size), callers, func() error {
		result, err := call(payload)
		if err == nil && !bytes.Equal(result, payload) {
			return fmt.Errorf("wrong result %.200q", result)
		}
		return err
	})
}

// echoApp is like the built-in application echo.
type echoApp struct{}

func (echoApp) Deliver(batch []app.Record) [][]byte {
	return app.Func(func(r app.Record) []byte { return r.Payload }).Deliver(batch)
}
func (echoApp) Query(payload []byte) ([]byte, bool) { return payload, true }
func (echoApp) Snapshot() (app.Snapshot, error)     { return app.Bytes(nil), nil }
func (echoApp) Restore(io.Reader) error             { return nil }

func (s stopwatch) start() *cluster {
	c := newCluster(s.T)
	c.Start(1, 2, 3, 4)
	return c
}

// goClient times the Go client.
func (s stopwatch) goClient(c *cluster) {
	conn, err := client.Dial(s.Context(), c.clientConfig())
	s.check(err)
	defer conn.Close()
	s.calls("update", func(payload []byte) ([]byte, error) {
		r, err := conn.Submit(s.Context(), payload)
		return r.Value, err
	})
	s.calls("query", func(payload []byte) ([]byte, error) {
		r, err := conn.Query(s.Context(), payload)
		return r.Value, err
	})
}

// timeUnreplicated is the baseline of the Go client, which is the baseline of the other ways to submit and query.
func timeUnreplicated(s stopwatch) {
	c := newCluster(s.T, "--f", "0")
	c.Start(1)
	s.goClient(c)
}

func timeClient(s stopwatch) { s.goClient(s.start()) }

// timeEmbedded runs r1 in the test's process. Replica.Submit needs a flag.
func timeEmbedded(s stopwatch) {
	c := newCluster(s.T, replicasSubmit)
	cfg, err := library.LoadConfig(c.DirOf(1))
	s.check(err)
	replica, err := library.Open(cfg, echoApp{}, library.WithLogger(slog.New(slog.DiscardHandler)))
	s.check(err)
	defer replica.CloseNow()
	c.Start(2, 3, 4)
	s.calls("update", func(payload []byte) ([]byte, error) {
		r, err := replica.Submit(s.Context(), payload)
		return r.Result, err
	})
	s.calls("query", func(payload []byte) ([]byte, error) {
		r, err := replica.Query(s.Context(), payload)
		return r.Value, err
	})
}

func timeProxy(s stopwatch) {
	c := s.start()
	socket := filepath.Join(c.Dir, "proxy.sock")
	spawn(s.T, "prime", "proxy", "--dir", c.Dir, "--socket", socket).WaitLine("ready")
	send := httpCaller(socket)
	s.calls("update", func(payload []byte) ([]byte, error) { return send("POST", "/v1/updates", payload) })
	s.calls("query", func(payload []byte) ([]byte, error) { return send("POST", "/v1/queries", payload) })
	s.calls("ticket", func(payload []byte) ([]byte, error) {
		ticket, err := send("POST", "/v1/tickets", payload)
		if err != nil {
			return nil, err
		}
		return send("PUT", "/v1/updates/"+string(ticket), payload)
	})
}

func httpCaller(socket string) func(method, path string, body []byte) ([]byte, error) {
	exchange := httpExchange(socket, speedCallers)
	return func(method, path string, body []byte) ([]byte, error) {
		result, _, err := exchange(method, path, body)
		return result, err
	}
}

// httpExchange is like httpCaller, and also returns the response's ordinal, or 0.
func httpExchange(socket string, callers int) func(method, path string, body []byte) ([]byte, uint64, error) {
	transport := &http.Transport{MaxIdleConnsPerHost: callers,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", socket) }}
	return func(method, path string, body []byte) ([]byte, uint64, error) {
		request, err := http.NewRequest(method, "http://localhost"+path, bytes.NewReader(body))
		if err != nil {
			return nil, 0, err
		}
		r, err := transport.RoundTrip(request)
		if err != nil {
			return nil, 0, err
		}
		defer r.Body.Close()
		result := make([]byte, r.ContentLength)
		_, err = io.ReadFull(r.Body, result)
		if err == nil && r.StatusCode != http.StatusOK {
			err = fmt.Errorf("status %d: %s", r.StatusCode, result)
		}
		ordinal, _ := strconv.ParseUint(r.Header.Get("Prime-Ordinal"), 10, 64)
		return result, ordinal, err
	}
}

// timeSocket runs the four applications in the test's process.
func timeSocket(s stopwatch) {
	c := newCluster(s.T, "--app", "socket")
	for i := 1; i <= 4; i++ {
		go remote.Serve(s.Context(), filepath.Join(c.DirOf(i), "app.sock"), echoApp{}, remote.Options{})
	}
	c.Start(1, 2, 3, 4)
	s.goClient(c)
}

// command runs a command that must succeed.
func (s stopwatch) command(in string, args ...string) string {
	return prime(s.T, strings.NewReader(in), args...).Must()
}

// timeCommand times prime submit. The baseline of a single update is the start of the program.
func timeCommand(s stopwatch) {
	c := s.start()
	s.time("version", func() int { return s.times(10, "version") })
	s.time("submit", func() int { return s.times(10, "submit", "--dir", c.Dir, "x") })
	for _, size := range speedSizes {
		const lines = 300
		in := strings.Repeat(strings.Repeat("x", size)+"\n", lines)
		s.time(fmt.Sprint("lines/bytes=", size), func() int {
			return strings.Count(s.command(in, "submit", "--dir", c.Dir, "-"), "\n")
		})
	}
}

func (s stopwatch) times(count int, args ...string) int {
	for range count {
		s.command("", args...)
	}
	return count
}

// timeFollower times updates whose callers also wait until a follower has applied them, and the follower's queries.
func timeFollower(s stopwatch) {
	c := s.start()
	cfg, err := follow.Load(filepath.Join(c.Dir, "cluster.toml"), c.ClientKey())
	s.check(err)
	cfg.Dir = s.TempDir()
	f, err := follow.Open(s.Context(), cfg, echoApp{})
	s.check(err)
	defer f.Close()
	s.calls("update", func(payload []byte) ([]byte, error) {
		r, err := f.Submit(s.Context(), payload)
		return r.Value, errors.Join(err, f.Wait(s.Context(), r.Ordinal))
	})
	s.calls("query", func(payload []byte) ([]byte, error) {
		r, err := f.Query(s.Context(), payload)
		return r.Value, err
	})
}

// timeState times the commands that move a whole state. Their baseline hashes the backup and writes a durable copy.
func timeState(s stopwatch) {
	for _, size := range []string{"333KiB", "101MiB"} {
		old, fresh, file := newCluster(s.T), newCluster(s.T), filepath.Join(s.TempDir(), "backup")
		for _, c := range []*cluster{old, fresh} {
			c.Set("kind", `"store"`)
			c.Set("store_bytes", `"`+size+`"`)
		}
		old.Start(1, 2, 3, 4)
		s.command("", "submit", "--dir", old.Dir, "x")
		once := func(name string, args ...string) {
			s.time(name+"/bytes="+size, func() int { return s.times(1, args...) })
		}
		once("backup", "backup", "--dir", old.Dir, file)
		once("follow", "follow", "--cluster", old.Dir, "--app", "store", "--state", size, "--once")
		old.Kill(1, 2, 3, 4)
		once("restore", "restore", "--dir", fresh.Dir, "--operator-key", fresh.OperatorKey(),
			"--trust", old.Dir, "--yes", file)
		s.time("start/bytes="+size, func() int {
			fresh.Start(1, 2, 3, 4)
			return s.times(1, "submit", "--dir", fresh.Dir, "x")
		})
		fresh.Kill(1, 2, 3, 4)
		s.time("copy/bytes="+size, func() int {
			from, err := os.Open(file)
			s.check(err)
			to, err := os.Create(file + ".copy")
			s.check(err)
			_, err = io.Copy(io.MultiWriter(to, sha256.New()), from)
			s.check(errors.Join(err, to.Sync(), to.Close(), from.Close()))
			return 1
		})
	}
}
