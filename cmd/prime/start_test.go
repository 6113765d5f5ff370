package main

import (
	"strings"
	"testing"
)

// A command does not pay for the parser's model of the other commands.
func TestCommandParsesOnlyItsOwnFlags(t *testing.T) {
	allocations := func(args ...string) float64 {
		return testing.AllocsPerRun(3, func() {
			if r := command(args...); r.code != exitUsage || !strings.Contains(r.err, "--dir") {
				t.Errorf("%q: %+v", args, r)
			}
		})
	}
	own, all := allocations("submit", "x"), allocations("--log-level=info", "submit", "x")
	if t.Logf("%.0f allocations, and %.0f with all commands", own, all); own > all/5 {
		t.Error("want at most a fifth")
	}
}
