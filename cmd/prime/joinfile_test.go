package main

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

func TestInitFromPublicFiles(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	at := func(name string) string { return filepath.Join(root, name) }
	var files []string
	for i := 1; i <= 5; i++ {
		must(t, "keygen", "--dir", at(fmt.Sprint("r", i)), "--id", fmt.Sprint(i))
		files = append(files, at(fmt.Sprintf("r%d/r%[1]d.public.toml", i)))
	}
	initArgs := func(args ...string) []string {
		return slices.Concat([]string{"init", "--dir", at("c")}, args, files[:4])
	}
	refuses := func(want, absent string, args ...string) {
		t.Helper()
		if r := command(args...); r.code != exitUsage || !strings.Contains(r.err, want) {
			t.Errorf("%v: want %q, got %+v", args, want, r)
		}
		if _, err := os.Stat(at(absent)); err == nil {
			t.Fatalf("%v has created %s", args, absent)
		}
	}
	refuses("prime deal", "c", initArgs("--proof", "bls")...)
	refuses("--base-port", "c", initArgs("--base-port", "8000")...)
	refuses("replicas", "c", initArgs("--k", "1")...)
	refuses("public file once", "c", initArgs(files[0])...)

	settings := []string{"--json", "--app", "embedded", "--preset", "geo", "--uplink-mbit", "100"}
	made := decode[clusterView](t, must(t, initArgs(settings...)...))
	must(t, append([]string{"init", "--dir", at("central")}, settings...)...)
	if dirs, _ := filepath.Glob(at("c/r*")); len(dirs) > 0 || !made.Secure || len(made.Readers) != 1 {
		t.Errorf("%v, %+v", dirs, made)
	}
	from := at("c/" + joinFileName)
	text, _ := os.ReadFile(from)
	for name, content := range map[string]string{"cut": string(text[:len(text)-9]), "empty": "{}",
		"later": strings.Replace(string(text), "epoch = 1", "epoch = 2", 1)} {
		if err := os.WriteFile(at(name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for want, args := range map[string][]string{"damaged": {at("cut")}, "another kind": {at("empty")},
		"prime init created": {at("r1/replica.key")}, "--running": {at("later")}, "no such file": {at("none")},
		"only --dir": {from, "--app", "echo"}, "has all settings": {from, files[0]}} {
		refuses(want, "r1/node.toml", append([]string{"join", "--dir", at("r1"), "--from"}, args...)...)
	}
	refuses("no replica of the new cluster", "r5/node.toml", "join", "--dir", at("r5"), "--from", from)

	for _, name := range []string{"r1", "r2", "r3", "r4"} {
		joined := decode[clusterView](t, must(t, "join", "--dir", at(name), "--from", from, "--json"))
		cfg, err := config.Load(at(name))
		like, err2 := config.Load(at("central/" + name))
		if err != nil || err2 != nil || joined.Digest != made.Digest || !reflect.DeepEqual(cfg.Node, like.Node) {
			t.Errorf("%s: %v, %v, digest %s, settings %+v", name, err, err2, joined.Digest, cfg.Node)
		}
		own, _ := reconfig.ReadOperators(at(name))
		if want, err := reconfig.ReadOperators(at("c")); err != nil || !reflect.DeepEqual(own, want) {
			t.Errorf("%s has the operators %v, want %v: %v", name, own, want, err)
		}
	}
	refuses("has joined a cluster", "r1/"+config.JoinedFile, "join", "--dir", at("r1"), "--from", from)
}
