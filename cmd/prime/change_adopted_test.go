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
	c := serveFirstRules(t) // a newer cluster.toml names the change that began its epoch, which proves the operators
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
	want(os.Remove(file), exitDone, "operators.toml was not updated",
		"change", "submit", "--yes", "--dir", c.dir, c.path("change.json"))
	if exists(c.dir, reconfig.OperatorsFile) {
		t.Error("unproven operators were saved")
	}
	want(nil, exitDone, "\n  operators: + "+bob, append(c.words(), "name=third")...) // its own signature proves bob
}

// In epoch 1, only operators.toml can prove several operators. A change file supplies its own.
func TestFirstChangeWithoutOperatorsFile(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	c.install(1, "", "bob")
	file := c.path("change.json")
	r := c.change("name=other", "--out", file)
	if err := os.Remove(c.path(reconfig.OperatorsFile)); err != nil || r.code != exitDone {
		t.Fatal(err, r.err)
	}
	r = c.change("name=other")
	if r.code != exitUsage || !strings.Contains(r.err, "there is no operators.toml") {
		t.Errorf("change: exit %d\n%s", r.code, r.err)
	}
	r = command("change", "sign", "--yes", "--dir", c.dir, "--operator-key", c.path("operator.key"), file)
	bob := fmt.Sprintf("%x", gatewaytest.Key("bob").Public())
	if r.code != exitDone || !strings.Contains(r.err, bob) || exists(c.dir, reconfig.OperatorsFile) {
		t.Errorf("sign must list the operators, and not save them: exit %d\n%s", r.code, r.err)
	}
}
