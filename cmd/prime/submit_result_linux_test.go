package main

import (
	"strings"
	"testing"

	"github.com/primebft/prime/internal/lab/transport/transporttest"
)

func TestSubmitResultInATerminal(t *testing.T) {
	t.Parallel()
	local, asClient := echoCluster(t)
	for _, submit := range [][]string{local, asClient} {
		x := openTerminal(t)
		var errOut strings.Builder
		if code := run(append(submit, "--result", "a\x1b[2J"), nil, x.program, &errOut); code != exitDone {
			t.Fatalf("%q: exit %d: %s", submit, code, errOut.String())
		}
		transporttest.Eventually(t, "the result", func() bool { return strings.HasSuffix(x.shown(), "\n") })
		if got, want := x.shown(), `a\x1b[2J`+"\r\n"; got != want {
			t.Errorf("%q: got %q, want %q", submit, got, want)
		}
	}
}
