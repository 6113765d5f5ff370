package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
	"github.com/primebft/prime/internal/lab/proctest"
)

// A frontend refuses each file that is huge or endless.
func TestOversizedFiles(t *testing.T) {
	dir := t.TempDir()
	program := testcluster.PrimeEtcd.Path(t)
	testcluster.PrimeEtcd.Must(t, "init", "--dir", filepath.Join(dir, "c"))
	sparse := proctest.SparseFile(t, filepath.Join(dir, "huge"))
	const serve = "serve --dir c/front1 --listen 127.0.0.1:0 "
	for line, limit := range map[string]string{
		"serve --config-file FILE":                                                   "1 MiB",
		serve + "--cert-file FILE --key-file c/cluster.toml":                         "16 MiB",
		serve + "--cert-file c/cluster.toml --key-file FILE":                         "16 MiB",
		serve + "--auto-tls --trusted-ca-file FILE":                                  "16 MiB",
		serve + "--auto-tls --trusted-ca-file c/cluster.toml --client-crl-file FILE": "64 MiB",
	} {
		for _, file := range []string{sparse, "/dev/zero"} {
			args := strings.Fields(strings.ReplaceAll(line, "FILE", file))
			proctest.RefusesOversized(t, dir, file, limit, append([]string{program}, args...)...)
		}
	}
	for _, file := range []string{sparse, "/dev/zero"} { // no replica is running
		refused(t, 1, "not an etcd database", "import", file, "--dir", filepath.Join(dir, "c", "front1"))
	}
}
