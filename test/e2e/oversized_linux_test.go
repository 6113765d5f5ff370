package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
)

// oversizedFixture returns a directory with a cluster c of one replica, which has run once.
func oversizedFixture(t *testing.T, program string) string {
	t.Helper()
	c := proctest.NewCluster(t, program)
	dir := filepath.Dir(c.Dir)
	c.Init("--f", "0")
	c.Run("keygen", "--dir", filepath.Join(dir, "joining"), "--id", "1").Must()
	proctest.WaitReady(c.Spawn(1, "--admin", "off"))
	c.Run("submit", "--dir", c.Dir, "--receipt", filepath.Join(dir, "receipt"), "x").Must()
	if info, err := os.Stat(filepath.Join(dir, "receipt")); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the receipt: %v, %v; want mode 0600, because it contains the result", info, err)
	}
	c.Kill(1)
	token := []byte(strings.Repeat("0123456789abcdef", 4))
	if err := os.WriteFile(filepath.Join(dir, "token"), token, 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

// Each file that an argument names is refused, if it is huge or endless.
func TestOversizedArguments(t *testing.T) {
	program := proctest.Build(t, proctest.Prime)
	dir := oversizedFixture(t, program)
	sparse := proctest.SparseFile(t, filepath.Join(dir, "huge"))
	const proxy, change = "proxy --dir c --listen 127.0.0.1:0 ", "change --dir c --operator-key c/operator.key "
	for line, limit := range map[string]string{
		"init --dir new --hosts FILE":                                  "4 MiB",
		"init --dir new --clients FILE":                                "4 MiB",
		"config import --dir new --address FILE":                       "4 MiB",
		"join --dir joining FILE":                                      "4 MiB",
		"submit --dir c --key SPARSE x":                                "64 KiB",
		"verify --dir c FILE":                                          "96 MiB",
		"verify --dir FILE receipt":                                    "4 MiB",
		"verify --dir c --changes FILE receipt":                        "96 MiB",
		"follow --cluster FILE --key c/client.key":                     "4 MiB",
		"change sign --yes --dir c --operator-key c/operator.key FILE": "8320 KiB",
		"change submit --yes --dir c FILE":                             "8320 KiB",
		change + "--add-client FILE":                                   "4 MiB",
		change + "--add-replica FILE":                                  "4 MiB",
		proxy + "--token-file SPARSE":                                  "64 KiB",
		proxy + "--token-file token --tls-cert FILE --tls-key token":   "16 MiB",
		proxy + "--token-file token --tls-cert token --tls-key SPARSE": "16 MiB",
		"lab --topology FILE":                                          "1 MiB",
		"run --dir c/r1 --wan FILE":                                    "1 MiB",
		"lab --script FILE":                                            "16 MiB",
	} {
		for _, file := range []string{sparse, "/dev/zero"} {
			if file == sparse || strings.Contains(line, "FILE") { // secrets must be private files
				args := strings.Fields(strings.NewReplacer("FILE", file, "SPARSE", file).Replace(line))
				proctest.RefusesOversized(t, dir, file, limit, append([]string{program}, args...)...)
			}
		}
	}
	proctest.RefusesOversized(t, dir, "standard input", "1 MiB", program, "verify", "--dir", "c", "--payload", "-",
		"receipt")
}

// A replica refuses to start if a file that it needs is huge.
func TestOversizedDataDirectory(t *testing.T) {
	program := proctest.Build(t, proctest.Prime)
	dir := oversizedFixture(t, program)
	for name, limit := range map[string]string{
		"cluster.toml": "4 MiB", "node.toml": "4 MiB", "cluster.started.toml": "16 MiB", "replica.key": "64 KiB",
		"operators.toml": "32 KiB", "contradicted": "1 MiB", "application-differs.txt": "16 MiB",
		"epochs/2.json": "8320 KiB", "epochs/removed.json": "16 MiB", "journal.end": "64 MiB",
	} {
		file := filepath.Join(dir, "c/r1", name)
		existed := os.Rename(file, filepath.Join(dir, "original")) == nil
		proctest.SparseFile(t, file)
		proctest.RefusesOversized(t, dir, name, limit, program, "run", "--dir", "c/r1", "--admin", "off")
		err := os.Remove(file)
		if existed {
			err = os.Rename(filepath.Join(dir, "original"), file)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
