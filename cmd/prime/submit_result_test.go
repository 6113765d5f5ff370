package main

import (
	"bufio"
	"errors"
	"io"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// echoCluster starts one replica that returns each update, and returns the flags of both ways to submit.
func echoCluster(t *testing.T) (local, asClient []string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "demo")
	mustWithoutTolerance(t, "init", "--dir", dir, "--f", "0", "--replicas-submit",
		"--base-port", strconv.Itoa(freePorts(t, 2)))
	if err := openReplica(t, filepath.Join(dir, "r1")).Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	return []string{"submit", "--dir", filepath.Join(dir, "r1")}, []string{"submit", "--dir", dir}
}

func TestSubmitResult(t *testing.T) {
	t.Parallel()
	local, asClient := echoCluster(t)
	for _, submit := range [][]string{local, asClient} {
		if out := must(t, append(submit, "a")...); !regexp.MustCompile(`^\d+\.\d+\n$`).MatchString(out) {
			t.Errorf("%q without --result: %q", submit, out)
		}
		const lines = "a\x1b[2J\xff\n\nb\n"
		var out, errOut strings.Builder
		code := run(append(submit, "--result", "-"), strings.NewReader(lines), &out, &errOut)
		if code != exitDone || out.String() != lines {
			t.Errorf("%q: exit %d, %q, want %q\n%s", submit, code, out.String(), lines, errOut.String())
		}
		wantResult(t, command(append(submit, "--result", "--json", "a")...), exitUsage, "--result: ")
	}
}

func TestSubmitLinesStopAtAFailure(t *testing.T) {
	t.Parallel()
	_, asClient := echoCluster(t)
	args, before := append(asClient, "--result", "-"), strings.Repeat("a\n", 100)
	var out, errOut strings.Builder
	code := run(args, strings.NewReader(before+strings.Repeat("b", 70_000)+"\nc\n"), &out, &errOut)
	if code != exitFailed || out.String() != before || !strings.HasPrefix(errOut.String(), "prime: line 101: ") ||
		strings.Count(errOut.String(), "\n") != 1 {
		t.Errorf("an oversized line: exit %d, %d bytes\n%s", code, out.Len(), &errOut)
	}
	errOut.Reset()
	code = run(args, strings.NewReader(before), brokenWriter{}, &errOut)
	if code != exitExecuted || !strings.Contains(errOut.String(), errUnprinted.Error()) ||
		strings.Count(errOut.String(), "\n") != 1 {
		t.Errorf("a broken output: exit %d\n%s", code, &errOut)
	}
	out.Reset()
	args = append(asClient, "--json", "--number", "0", "-")
	run(args, strings.NewReader("a\n"+strings.Repeat("b", 70_000)), &out, &errOut)
	if !strings.Contains(out.String(), `"line":2,`) {
		t.Errorf("a script cannot tell which line has failed:\n%s", &out)
	}
}

// TestSubmitResultUnavailable: a script must not take a lost result for an empty one.
func TestSubmitResultUnavailable(t *testing.T) {
	t.Parallel()
	c := submitCmd{Dir: "r1", Result: true}
	number := updateNumber{seq: 7, replica: 1}
	err := c.printExecuted(&globals{err: io.Discard}, bufio.NewWriter(io.Discard), number)
	if !errors.Is(err, errExecuted) {
		t.Errorf("got %v, want %v", err, errExecuted)
	}
	if got, want := c.again(number, []byte("a")), "--result a"; !strings.HasSuffix(got, want) {
		t.Errorf("the command to retry is %q, want %q at its end", got, want)
	}
}

func TestEscapeControls(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`{"a": "b\"c"} é 日本`: `{"a": "b\"c"} é 日本`,
		"\x1b]0;title\a":     `\x1b]0;title\a`,
		"a\r\nb\t\x00\x7f":   `a\r\nb\t\x00\x7f`,
		"\u009b2J \u202e":    `\u009b2J \u202e`,
		"\x9b\xff\ufffd":     `\x9b\xff` + "\ufffd",
	} {
		if got := string(escapeControls([]byte(text))); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

// A script may submit again after exit code 1, so an executed update must have another.
func TestExecutedUpdateHasItsOwnExitCode(t *testing.T) {
	t.Parallel()
	asReplica, asClient := echoCluster(t)
	for _, submit := range [][]string{asReplica, asClient} {
		for _, args := range [][]string{{"a"}, {"--result", "a"}, {"--json", "--number", "0", "a"}, {"-"}} {
			var errOut strings.Builder
			code := run(append(submit, args...), strings.NewReader("a\nb\n"), brokenWriter{}, &errOut)
			if code != exitExecuted || !strings.Contains(errOut.String(), "the update was executed") {
				t.Errorf("%q %q: exit %d\n%s", submit, args, code, &errOut)
			}
		}
	}
}

func TestNumberWithAnotherPayloadIsExplained(t *testing.T) {
	t.Parallel()
	_, submit := echoCluster(t)
	first := decode[submitted](t, must(t, append(submit, "--json", "a")...))
	number := updateNumber{seq: first.Seq, key: first.Client[:8]}
	wantResult(t, command(append(submit, "--number", number.String(), "b")...), exitUnknown, "another payload")
}
