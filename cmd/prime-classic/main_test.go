package main

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/server/datadir"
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
		"server 7 (127.0.0.1:7212): copy only the contents of cluster/server7",
		"cluster/server7 lacks keys/private_07.key")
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

func TestServerDirectoriesHaveOnlyTheirOwnKeys(t *testing.T) {
	install(t, fourServers)
	for _, owner := range ipc.Owners()[1:] {
		write(t, owner.PrivateFile(keysDir), "key of "+string(owner))
	}
	write(t, "../src/def.h", "#define NUM_F 1\n#define NUM_K 0\n")
	expect(t, "./gen_keys", 0)
	moved := strings.ReplaceAll(fourServers, "127.0.0.1", "127.0.0.2")
	write(t, addressFile, moved)
	// A data directory that has been used must not be copied again.
	if err := errors.Join(os.RemoveAll(serverDir(4)), os.Remove("cluster/r4/new")); err != nil {
		t.Fatal(err)
	}
	expect(t, "./gen_keys", 0, "cluster/server4 lacks cluster/r4")
	for id, want := range map[int]string{2: "cluster/r2/replica.key keys/private_02.key", 4: "keys/private_04.key"} {
		var private []string
		dir := os.DirFS(serverDir(id))
		err := fs.WalkDir(dir, ".", func(path string, _ fs.DirEntry, err error) error {
			if strings.HasSuffix(path, ".key") && !strings.HasPrefix(path, "keys/public_") {
				private = append(private, path)
				if info, err := fs.Stat(dir, path); err != nil || info.Mode().Perm() != 0o600 {
					t.Errorf("%s: %v, %v; want mode 0600", path, info, err)
				}
			}
			return err
		})
		_, noDefs := fs.Stat(dir, "def.h")
		addresses, noAddresses := fs.ReadFile(dir, addressFile)
		_, noKeys := ipc.ReadKeys(filepath.Join(serverDir(id), keysDir), 4)
		err = errors.Join(err, noDefs, noAddresses, noKeys)
		if err != nil || strings.Join(private, " ") != want || string(addresses) != moved {
			t.Errorf("server %d has the private keys %q and the addresses %q: %v", id, private, addresses, err)
		}
	}
}

func TestRefreshDefault(t *testing.T) {
	// Each history lists the starts in one directory, and whether they refresh.
	for _, history := range []string{
		"plain:false plain:false", "refresh:true plain:false", "no-refresh:false plain:false refresh:true",
		"1.8.0 plain:true plain:true", "1.8.0 no-refresh:false plain:false", "1.8.0 refresh:true lose-log plain:true",
		"plain:false damage plain:error no-refresh:false plain:false",
		"plain:false damage refresh:true refresh:true",
	} {
		dir := t.TempDir()
		for step := range strings.FieldsSeq(history) {
			flag, want, starts := strings.Cut(step, ":")
			if starts {
				on, err := refreshFlags{flag == "refresh", flag == "no-refresh"}.refreshes(dir, slog.New(slog.DiscardHandler))
				if (err != nil) != (want == "error") || on != (want == "true") {
					t.Errorf("%s: at %s: %v, %v", history, step, on, err)
				}
			}
			write(t, filepath.Join(dir, datadir.LogDir), "")
			if step == "damage" {
				write(t, filepath.Join(dir, datadir.RefreshFile), "o")
			} else if step == "lose-log" && os.Remove(filepath.Join(dir, datadir.LogDir)) != nil {
				t.Fatal("cannot remove the log")
			}
		}
	}
}

func TestBadInput(t *testing.T) {
	install(t, fourServers)
	for line, text := range map[string]string{
		"./prime -i 5":                   "use 1 to 4",
		"./prime -i 1 -g 0":              "-g: 0",
		"prime-classic prime -i 2":       "run ./gen_keys",
		"./prime --refresh --no-refresh": "can't be used together",
		"./prime --protocol 3.0":         "3.1",
		"./client -i 120 -s 1":           "use 1 to 119",
		"./client -l 1.2.3 -i 1 -s 1":    "--local",
		"./client -i 1 -s 1 -n 0":        "--outstanding",
		"./client -i 1 -s 1":             "keys/private_client_32.key",
		"./gen_keys --def elsewhere.h":   "correct --def",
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
