package main

import (
	"crypto/ed25519"
	"crypto/elliptic"
	"encoding/hex"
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
		"prime init created": {at("r1/replica.key")}, "was modified": {at("later")}, "no such file": {at("none")},
		"only --dir": {from, "--app", "echo"}, "has all settings": {from, files[0]}} {
		refuses(want, "r1/node.toml", append([]string{"join", "--dir", at("r1"), "--from"}, args...)...)
	}
	if _, err := config.JoinCreated(at("r1"), config.Cluster{Epoch: 2}, config.Node{}); err == nil ||
		!strings.Contains(err.Error(), "--running") {
		t.Errorf("joining a later epoch: %v", err)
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

// publicFiles creates the directories r1 to r4 in root, and returns their public key files.
func publicFiles(t *testing.T, root string) (files []string) {
	t.Helper()
	for i := 1; i <= 4; i++ {
		dir := filepath.Join(root, fmt.Sprint("r", i))
		must(t, "keygen", "--dir", dir, "--id", fmt.Sprint(i))
		files = append(files, filepath.Join(dir, fmt.Sprintf("r%d.public.toml", i)))
	}
	return files
}

// The digest covers neither operators, addresses nor node.toml, so the cluster ID must.
func TestJoinRefusesModifiedFile(t *testing.T) {
	t.Parallel()
	other := hex.EncodeToString(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)).Public().(ed25519.PublicKey))
	for name, change := range map[string][2]string{
		"operator": {`"keys": [`, `"keys": ["` + other + `",`},
		"client":   {`\nclients = [`, `\nclients = [\"` + other + `\",`},
		"address":  {"127.0.0.1:7102", "127.0.0.1:7202"},
		"storage":  {`#mode = \"durable\"`, `mode = \"ephemeral\"`},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			must(t, append([]string{"init", "--dir", filepath.Join(root, "c")}, publicFiles(t, root)...)...)
			from := filepath.Join(root, "c", joinFileName)
			text, _ := os.ReadFile(from)
			if err := os.WriteFile(from, []byte(strings.Replace(string(text), change[0], change[1], 1)), 0o600); err != nil {
				t.Fatal(err)
			}
			join := []string{"join", "--dir", filepath.Join(root, "r1"), "--from", from}
			if r := command(join...); r.code != exitUsage || !strings.Contains(r.err, "was modified") {
				t.Fatalf("%+v", r)
			}
			if err := os.WriteFile(from, text, 0o600); err != nil {
				t.Fatal(err)
			}
			must(t, join...)
		})
	}
}

// A device_key that was added to a public key file would become the replica's identity key.
func TestJoinRefusesForeignIdentityKey(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	files, curve := publicFiles(t, root), elliptic.P256().Params()
	text, _ := os.ReadFile(files[0])
	text = fmt.Appendf(text, "device_key = \"%x\"\n", elliptic.MarshalCompressed(curve, curve.Gx, curve.Gy))
	if err := os.WriteFile(files[0], text, 0o600); err != nil {
		t.Fatal(err)
	}
	c := filepath.Join(root, "c")
	must(t, append([]string{"init", "--dir", c}, files...)...)
	for _, args := range [][]string{files, {"--from", filepath.Join(c, joinFileName)},
		{"--running", filepath.Join(c, config.ClusterFile), "--app=echo", "--preset=lan"}} {
		r := command(append([]string{"join", "--dir", filepath.Join(root, "r1")}, args...)...)
		if r.code != exitUsage || !strings.Contains(r.err, "another identity key") {
			t.Errorf("%v: %+v", args, r)
		}
	}
}
