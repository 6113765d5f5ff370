package main

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
)

func TestChangeWithoutCurrentOperatorsFile(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	file, first := c.path(reconfig.OperatorsFile), c.seats[0].operators.Encode()
	bob := fmt.Sprintf("%x", gatewaytest.Key("bob").Public())
	want := func(prepared error, code int, says string, args ...string) {
		t.Helper()
		if r := command(args...); prepared != nil || r.code != code || !strings.Contains(r.err, says) {
			t.Fatalf("exit %d, want %d and %q (%v)\n%s", r.code, code, says, prepared, r.err)
		}
	}
	want(os.Remove(file), exitDone, "\n  operators: + ", append(c.words(), "--add-operator", bob)...)
	want(os.WriteFile(file, first, 0o600), exitDone, "\n  operators: + "+bob,
		append(c.words(), "name=other", "--out", c.path("change.json"))...)
	want(os.Remove(file), exitUsage, "there is no operators.toml", append(c.words(), "name=other")...)
	want(nil, exitDone, "operators.toml was not updated",
		"change", "submit", "--yes", "--dir", c.dir, c.path("change.json"))
	if exists(c.dir, reconfig.OperatorsFile) {
		t.Error("unproven operators were saved")
	}
}
