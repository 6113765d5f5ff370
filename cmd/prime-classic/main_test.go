package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
	"github.com/primebft/prime/config"
)

const fourServers = "1 127.0.0.1\n2 127.0.0.1\n3 127.0.0.1\n4 127.0.0.1\n"

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// install enters a bin directory that already has public keys, which take seconds to generate.
func install(t *testing.T, addresses string) {
	bin := filepath.Join(t.TempDir(), "bin")
	write(t, filepath.Join(bin, addressFile), addresses)
	t.Chdir(bin)
	writePublicKeys(t, keysDir)
}

func writePublicKeys(t *testing.T, dir string) {
	for _, owner := range ipc.Owners()[1:] {
		write(t, owner.PublicFile(dir), strings.Repeat("F", 256)+"\n03\n\n")
	}
}

func expect(t *testing.T, line string, code int, texts ...string) {
	t.Helper()
	var out bytes.Buffer
	got := run(t.Context(), strings.Fields(line), &out, &out)
	if got != code || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out.String(), text) }) {
		t.Errorf("%s: exit code %d, want %d and %q:\n%s", line, got, code, texts, &out)
	}
}

func TestGenKeysNamesTheChoices(t *testing.T) {
	install(t, fourServers+"5 127.0.0.1\n6 127.0.0.1\n7 127.0.0.1\n")
	write(t, "spines_address.config", fourServers)
	expect(t, "./gen_keys", 2, "--f 0 --k 3 or --f 2 --k 0")
	expect(t, "./gen_keys --f 1", 2, "--f 2 --k 0")
	expect(t, "./gen_keys --f 10 --k 0", 2, "at most 30")
	expect(t, "./gen_keys --k 0", 0, "f=2, k=0", "created 1 RSA key pairs, kept 180", "not using spines_address.config",
		"server 7 (127.0.0.1:7212): cluster/r7, and keys/private_07.key")
	expect(t, "./gen_keys", 0, "kept 7 servers", "kept 181")
	expect(t, "./gen_keys --f 0", 2, "has f=2, k=0, unlike the flags")
}

// TestAddressesAfterKeys follows the C manual, which edits def.h before gen_keys, and address.config after it.
func TestAddressesAfterKeys(t *testing.T) {
	install(t, fourServers)
	write(t, "../src/def.h", "\ufeff#define NUM_F 1 // one\r\n/*\r\n#define NUM_K 0\r\n*/\r\n# define NUM_K\t(1)\r\n")
	expect(t, "./gen_keys", 0, "f=1, k=1, from ../src/def.h", "list 6 before")
	expect(t, "./prime -i 1", 2, "address.config lists 4 servers, but cluster/r1/cluster.toml has 6")
	write(t, addressFile, fourServers+"5 127.0.0.5\n6 127.0.0.1:7200\n")
	expect(t, "./prime -i 1", 2, "address.config", "use another port")
	write(t, addressFile, fourServers+"5 127.0.0.5\n6 127.0.0.6:9000\n")
	hosts, err := config.ReadHosts(addressFile)
	if err == nil {
		_, err = applyAddresses(io.Discard, replicaDir(1), hosts)
	}
	if err != nil {
		t.Fatal(err)
	}
	if cfg, err := config.Load(replicaDir(1)); err != nil || cfg.Cluster.Replicas[5].ClientAddress != "127.0.0.6:9001" {
		t.Errorf("got %v, %v", cfg.Cluster.Replicas, err)
	}
}

func TestBadInput(t *testing.T) {
	install(t, fourServers)
	for line, text := range map[string]string{
		"./prime -i 5":                 "use 1 to 4",
		"./prime -i 1 -g 0":            "-g: 0",
		"prime-classic prime -i 2":     "run ./gen_keys",
		"./prime --protocol 3.0":       "3.1",
		"./client -i 120 -s 1":         "use 1 to 119",
		"./client -l 1.2.3 -i 1 -s 1":  "--local",
		"./client -i 1 -s 1 -n 0":      "--outstanding",
		"./client -i 1 -s 1":           "keys/private_client_32.key",
		"./gen_keys --def elsewhere.h": "correct --def",
	} {
		expect(t, line, 2, text)
	}
	for defs, text := range map[string]string{
		"":                                 "does not define NUM_F",
		"#define NUM_F N/3":                "cannot evaluate NUM_F",
		"#define NUM_F 1\n#define NUM_F 2": "cannot evaluate NUM_F",
		"#define CONFIDENTIAL 1":           "CONFIDENTIAL 1 is not supported",
	} {
		write(t, "def.h", defs)
		expect(t, "./gen_keys", 2, text)
	}
	expect(t, "./client --version", 0, "prime-classic ")
	expect(t, "./client -h", 0, "--outstanding", "3.1,")
}

func TestRefusedReconfigurations(t *testing.T) {
	install(t, fourServers)
	expect(t, "./gen_keys", 0)
	first, err := config.Load(replicaDir(1))
	if err != nil {
		t.Fatal(err)
	}
	for want, edit := range map[string]func(*config.Cluster){
		"":                    func(c *config.Cluster) { c.Replicas[3].PublicKey = make([]byte, 32) },
		"server IDs":          func(c *config.Cluster) { c.Replicas[2].PublicKey = c.Replicas[3].PublicKey },
		"change of f, k":      func(c *config.Cluster) { c.K++ },
		"admit no clients":    func(c *config.Cluster) { c.AnyClient = true },
		"could forge":         func(c *config.Cluster) { c.Clients = [][32]byte{{1}} },
		"use 7":               func(c *config.Cluster) { c.Rules = 6 },
		"replicas_submit":     func(c *config.Cluster) { c.NoReplicaUpdates = true },
		"limits.update_bytes": func(c *config.Cluster) { c.Limits.UpdateBytes = 400 },
	} {
		next := first
		next.Cluster.Replicas = slices.Clone(first.Cluster.Replicas)
		edit(&next.Cluster)
		if err := checkConfig(next, first.Cluster, 1); (err == nil) != (want == "") ||
			err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
