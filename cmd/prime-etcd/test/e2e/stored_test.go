package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
)

// TestKeptRevisionsOfRelease9 starts a cluster that release 9 has restored with --keep-revisions. Its backup has the
// revisions 2 to 10, each of which put "value N" at the key team/N%3.
func TestKeptRevisionsOfRelease9(t *testing.T) {
	s := newSite(t)
	must(testcluster.Output(exec.Command("tar", "-xzf", "testdata/release9-kept.tar.gz", "-C", s.dir)))
	var moves []string
	for i := range 8 {
		moves = append(moves, fmt.Sprint("127.0.0.1:", 17300+i), fmt.Sprint("127.0.0.1:", s.port+i))
	}
	for _, file := range must(filepath.Glob(s.path("kept/*/cluster.toml"))) {
		text := strings.NewReplacer(moves...).Replace(string(must(os.ReadFile(file))))
		check(t, os.WriteFile(file, []byte(text), 0o644))
	}
	s.startReplicas("kept/")
	s.serve("kept/front1", 0)
	client, ctx := s.client("", 0), testcluster.Within(t)
	if got := must(client.Put(ctx, "next", "value")).Header.Revision; got != 11 {
		t.Errorf("the next write has revision %d, want 11", got)
	}
	for n := range int64(9) {
		got := must(client.Get(ctx, fmt.Sprint("team/", n%3), clientv3.WithRev(n+2))).Kvs
		if len(got) != 1 || string(got[0].Value) != fmt.Sprint("value ", n) || got[0].ModRevision != n+2 {
			t.Errorf("revision %d has %v", n+2, got)
		}
	}
}
