package main

import (
	"context"
	"io"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
)

// With a client's key, exit code 3 means an unknown outcome on every path, and never a refusal.
func TestUnknownOutcomeWithKey(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "demo")
	mustWithoutTolerance(t, "init", "--dir", dir, "--f", "0", "--base-port", strconv.Itoa(freePorts(t, 2)))
	must(t, "clients", "keygen", filepath.Join(dir, "unlisted.key"))
	wantResult(t, command("submit", "--dir", dir, "--timeout", "100ms", "x"), exitFailed, "") // no replica runs
	cfg, err := prime.LoadConfig(filepath.Join(dir, "r1"))
	if err != nil {
		t.Fatal(err)
	}
	// The application reports each update, and withholds its result until the command has ended.
	executing, release := make(chan struct{}), make(chan struct{})
	r, err := prime.Open(cfg, app.Func(func(app.Record) []byte {
		executing <- struct{}{}
		<-release
		return nil
	}))
	if err != nil {
		t.Fatal(err)
	}
	defer r.CloseNow()
	wantResult(t, command("submit", "--dir", dir, "--key", filepath.Join(dir, "unlisted.key"), "x"),
		exitFailed, "allow")
	wantResult(t, command("submit", "--dir", dir, strings.Repeat("x", 65<<10)), exitFailed, "")
	for _, args := range [][]string{{"x"}, {"-"}, {"--json", "x"}, {"--receipt", filepath.Join(dir, "receipt"), "x"}} {
		ctx, signal := context.WithCancel(t.Context())
		go func() { <-executing; signal() }()
		var errs strings.Builder
		code := runContext(ctx, append([]string{"submit", "--dir", dir, "--timeout", "2m"}, args...),
			strings.NewReader("x\n"), io.Discard, &errs)
		if code != exitUnknown || !strings.Contains(errs.String(), "--number") {
			t.Fatalf("%v: exit %d, want %d and the retry command: %s", args, code, exitUnknown, &errs)
		}
		release <- struct{}{}
	}
}
