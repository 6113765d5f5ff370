package primetest_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
)

// counter adds up the numbers that it is given.
type counter struct {
	id     int
	dir    string
	total  atomic.Int64
	closes atomic.Int64
}

func newCounter(id int, dir string) (*counter, error) { return &counter{id: id, dir: dir}, nil }

func (c *counter) Deliver(batch []app.Record) [][]byte {
	return app.Func(func(r app.Record) []byte {
		if string(r.Payload) == fmt.Sprint("crash r", c.id) {
			panic("a bug in the application")
		}
		n, _ := strconv.ParseInt(string(r.Payload), 10, 64) // anything else adds 0
		return fmt.Append(nil, c.total.Add(n))
	}).Deliver(batch)
}

func (c *counter) Snapshot() (app.Snapshot, error) {
	return app.Bytes(fmt.Append(nil, c.total.Load())), nil
}

func (c *counter) Restore(from io.Reader) error {
	text, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	total, err := strconv.ParseInt(string(text), 10, 64)
	c.total.Store(total)
	return err
}

func (c *counter) Close() error {
	c.closes.Add(1)
	return nil
}

// add submits a number.
func add(t testing.TB, c *client.Client, n int, options ...client.Option) string {
	t.Helper()
	result, err := c.Submit(context.Background(), fmt.Append(nil, n), options...)
	if err != nil {
		t.Fatal(err)
	}
	return string(result.Value)
}

// recorder is a test whose failure can be inspected. It has the methods that primetest calls.
type recorder struct {
	testing.TB
	mu       sync.Mutex
	output   strings.Builder
	failed   bool
	cleanups []func()
}

// record runs a test and its cleanup functions, and returns its output and whether it has failed.
func record(test func(t testing.TB)) (output string, failed bool) {
	r := new(recorder)
	var running sync.WaitGroup
	running.Go(func() { test(r) })
	running.Wait()
	for _, cleanup := range slices.Backward(r.cleanups) {
		cleanup()
	}
	return r.output.String(), r.failed
}

// runAsTest gives an example the testing.TB that a test gets from go test.
func runAsTest(test func(t testing.TB)) {
	output, _ := record(test)
	fmt.Print(output)
}

func (r *recorder) Helper()           {}
func (r *recorder) Cleanup(f func())  { r.cleanups = append(r.cleanups, f) }
func (r *recorder) Failed() bool      { return r.failed }
func (r *recorder) Fatal(args ...any) { r.Fatalf("%s", fmt.Sprint(args...)) }

func (r *recorder) Logf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintf(&r.output, format+"\n", args...)
}

func (r *recorder) Errorf(format string, args ...any) {
	r.failed = true
	r.Logf(format, args...)
}

func (r *recorder) Fatalf(format string, args ...any) {
	r.Errorf(format, args...)
	runtime.Goexit()
}

func (r *recorder) TempDir() string {
	dir, err := os.MkdirTemp("", "primetest")
	if err != nil {
		r.Fatal(err)
	}
	r.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}
