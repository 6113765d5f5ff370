package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// TestFirstOperators: a cluster of release 1 gets operators once, replica by replica.
func TestFirstOperators(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	dir, file := filepath.Join(root, "c"), filepath.Join(root, "anna.key")
	made := decode[clusterView](t, must(t, "init", "--dir", dir, "--json"))
	anna := strings.TrimSpace(must(t, "operators", "keygen", file))
	if _, err := config.ReadKey(file); err != nil {
		t.Fatal(err)
	}
	if r := command("operators", "keygen", file); r.code != exitUsage || !strings.Contains(r.err, "exists already") {
		t.Errorf("%+v", r)
	}
	r1, r2 := filepath.Join(dir, "r1"), filepath.Join(dir, "r2")
	r := command("operators", "--dir", r1, anna)
	if r.code != exitUsage || !strings.Contains(r.err, "other operators are already installed") {
		t.Errorf("%+v", r)
	}
	for _, folder := range []string{r1, r2} {
		if err := os.Remove(filepath.Join(folder, reconfig.OperatorsFile)); err != nil {
			t.Fatal(err)
		}
		out := must(t, "operators", "--dir", folder, anna)
		if !strings.Contains(out, "at every other replica: prime operators --dir DIR --quorum 1 "+anna) {
			t.Error(out)
		}
		if again := must(t, "operators", "--dir", folder, anna); again != out {
			t.Errorf("the same operators once more: %s", again)
		}
		must(t, "config", "check", "--dir", folder)
	}
	for _, c := range []struct {
		args []string
		says string
	}{
		{[]string{"--quorum", "2", anna}, "quorum: a quorum of 2 is impossible with 1 operators"},
		{[]string{"--dir", dir, anna}, "this is a cluster directory, not a replica directory"},
		{[]string{made.OperatorKey}, "contains a private key"},
	} {
		r := command(append([]string{"operators", "--dir", filepath.Join(dir, "r3")}, c.args...)...)
		if r.code != exitUsage || !strings.Contains(r.err, c.says) {
			t.Errorf("%v: exit %d\n%s", c.args, r.code, r.err)
		}
	}
}

// TestInitMakesAnOperator: a new cluster can be changed with the key beside its replicas' folders.
func TestInitMakesAnOperator(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "c")
	file := filepath.Join(dir, "operator.key")
	if out := must(t, "init", "--dir", dir); !strings.Contains(out, file+" authorizes changes to the cluster") {
		t.Error(out)
	}
	key, err := config.ReadKey(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, folder := range []string{"", "r1", "r2", "r3", "r4"} {
		o, err := reconfig.ReadOperators(filepath.Join(dir, folder))
		if err != nil || o.Quorum != 1 || len(o.Keys) != 1 || !o.Keys[0].Equal(key.Public()) {
			t.Errorf("%s: %+v, %v", folder, o, err)
		}
	}
}

// TestJoinWithOperators: machines that make a cluster together can name its operators.
func TestJoinWithOperators(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	dir := filepath.Join(root, "r1")
	must(t, "keygen", "--dir", dir, "--id", "1")
	anna := strings.TrimSpace(must(t, "operators", "keygen", filepath.Join(root, "anna.key")))
	public := filepath.Join(dir, "r1.public.toml")
	for says, args := range map[string][]string{
		"specify the public key files of all": {"--operator", anna},
		"quorum of 2 is impossible":           {"--operator", anna, "--quorum", "2", public},
		"omit the public key files":           {"--running", filepath.Join(root, "cluster.toml"), public},
	} {
		r := command(append([]string{"join", "--dir", dir}, args...)...)
		if r.code != exitUsage || !strings.Contains(r.err, says) {
			t.Errorf("%v: exit %d\n%s", args, r.code, r.err)
		}
	}
	mustWithoutTolerance(t, "join", "--dir", dir, "--f", "0", "--operator", anna, public)
	if o, err := reconfig.ReadOperators(dir); err != nil || o.Quorum != 1 || len(o.Keys) != 1 {
		t.Errorf("%+v, %v", o, err)
	}
}
