package main

import (
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

func TestQuery(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "demo")
	mustWithoutTolerance(t, "init", "--dir", dir, "--f", "0", "--base-port", strconv.Itoa(freePorts(t, 2)))
	defer start(t, "run", "--dir", filepath.Join(dir, "r1"))()
	query := []string{"query", "--dir", dir}
	update := decode[submitted](t, must(t, "submit", "--dir", dir, "--json", "x"))
	if out := must(t, append(query, "a\x1b\xff")...); out != "a\x1b\xff\n" {
		t.Errorf("the answer is %q", out)
	}
	out := must(t, append(query, "--json", "--after", strconv.FormatUint(update.Ordinal-1, 10), "")...)
	if got := decode[queryOutput](t, out); got.Epoch != 1 || got.Ordinal < update.Ordinal || got.Result == nil {
		t.Errorf("after the update in ordinal %d: %s", update.Ordinal, out)
	}
	for in, want := range map[string]result{
		"a\r\n\nb": {exitDone, "a\n\nb\n", ""},
		"a\n" + strings.Repeat("b", 70_000) + "\nc\n":        {exitFailed, "a\n", "line 2: "},
		"a\n" + strings.Repeat("b", clientwire.MaxPayload+2): {exitFailed, "a\n", "line 2: no cluster allows a query"},
	} {
		var out, errOut strings.Builder
		code := run(append(query, "-"), strings.NewReader(in), &out, &errOut)
		if code != want.code || out.String() != want.out || !strings.Contains(errOut.String(), want.err) {
			t.Errorf("%.10q: exit %d with %.20q and %q, want %+v", in, code, &out, &errOut, want)
		}
	}
	if code := run(append(query, "a"), nil, brokenWriter{}, new(strings.Builder)); code != exitFailed {
		t.Errorf("a broken output: exit %d", code)
	}
	unknown := filepath.Join(t.TempDir(), "unknown.key")
	if err := config.WriteKey(unknown, client.NewKey(), "a client"); err != nil {
		t.Fatal(err)
	}
	wantResult(t, command(append(query, "--key", unknown, "a")...), exitFailed, "--add-client")
}

func TestQueryUsage(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"a":                       "--key: there is no",
		"--timeout=0s a":          "--timeout: ",
		"--after=1 -":             "--after: applies to a single query",
		"--receipt=r -":           "--receipt: applies to a single query",
		"--receipt=r --after=1 a": "--after: a receipt",
		"--with-payload a":        "--with-payload: ",
		"--after=-1 a":            "--after",
	} {
		line := append([]string{"query", "--dir", t.TempDir()}, strings.Fields(args)...)
		wantResult(t, command(line...), exitUsage, want)
	}
	for _, payload := range []string{host.CheckpointRequest, host.Filler} {
		wantResult(t, command("query", "--dir", t.TempDir(), "--receipt=r", payload), exitUsage, "reserve this payload")
	}
}
