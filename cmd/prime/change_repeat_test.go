package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
)

// Each command is repeated with the files from before it, as after an interruption, and then with the updated ones.
func TestRepeatedChanges(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 1))
	key := fmt.Sprintf("%x", gatewaytest.Key("bob").Public())
	read := func(name string) []byte {
		text, err := os.ReadFile(c.path(name))
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	grow := "k=1"
	for id := 5; id <= 6; id++ {
		file := c.path(fmt.Sprint("public", id))
		if err := os.WriteFile(file, c.public(id-1).EncodePublic(), 0o600); err != nil {
			t.Fatal(err)
		}
		grow += " --add-replica " + file
	}
	for _, line := range []string{"--add-client KEY", "--remove-client KEY", "--add-frontend KEY",
		"--remove-client KEY --add-reader KEY", "--remove-reader KEY", "--add-frontend KEY", "--remove-frontend KEY",
		"--add-operator KEY", "--remove-operator KEY", grow, "k=0 --remove-replica r2 --remove-replica r5"} {
		args := strings.Fields(strings.ReplaceAll(line, "KEY", key))
		cluster, operators := read(config.ClusterFile), read(reconfig.OperatorsFile)
		wantResult(t, c.change(args...), exitDone, "is running")
		want := append(read(config.ClusterFile), read(reconfig.OperatorsFile)...)
		if err := errors.Join(os.WriteFile(c.path(config.ClusterFile), cluster, 0o600),
			os.WriteFile(c.path(reconfig.OperatorsFile), operators, 0o600)); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			wantResult(t, c.change(args...), exitDone, "nothing to change")
			if !bytes.Equal(append(read(config.ClusterFile), read(reconfig.OperatorsFile)...), want) {
				t.Fatalf("%s: the files are not those of the running epoch", line)
			}
		}
	}
	wantResult(t, c.change("--remove-operator", strings.Repeat("ab", 32)), exitUsage, "is not an operator")
	wantResult(t, c.change("--remove-replica", "r2"), exitUsage, "need 4 replicas")
}

func TestLowerApplicationVersionIsRefused(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	wantResult(t, c.change("application_version=2"), exitDone)
	wantResult(t, c.change("application_version=1"), exitUsage, "cannot be lowered")

	running, file := c.now(), c.path("change.json") // as an earlier release would write it
	wantResult(t, c.change("name=other", "--out", file), exitDone)
	d, err := clusterdir.ReadChange(file)
	if err != nil {
		t.Fatal(err)
	}
	d.Change.Next.ApplicationVersion = 1
	key, _ := config.ReadKey(c.path("operator.key"))
	if d, err = reconfig.NewDocument(d.Change); err != nil {
		t.Fatal(err)
	}
	d.Sign(key)
	if err := os.WriteFile(file, d.Encode(), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"submit"}, {"sign", "--operator-key", c.path("operator.key")}} {
		wantResult(t, command(append(append([]string{"change"}, args...), "--yes", "--dir", c.dir, file)...), exitUsage,
			"cannot be lowered")
	}
	c.away(3, 4)
	wantResult(t, c.change("--survivors", "--remove-replica", "r2", "f=0", "application_version=1"), exitUsage,
		"cannot be lowered")
	if c.now().Epoch != running.Epoch {
		t.Error("the cluster was changed")
	}
}

func TestYesAcceptsOnlySignedDifferences(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	first := c.now()
	wantResult(t, c.change("name=other"), exitDone)
	c.mu.Lock()
	unsigned, err := reconfig.NewDocument(c.chain[0].Change)
	c.chain[0] = unsigned
	c.mu.Unlock()
	if err := errors.Join(err, os.WriteFile(c.path(config.ClusterFile), first.Encode(), 0o600)); err != nil {
		t.Fatal(err)
	}
	wantResult(t, c.change("name=third"), exitUsage, "without --yes")
}
