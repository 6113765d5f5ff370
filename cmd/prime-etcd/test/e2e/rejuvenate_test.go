package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
	"github.com/primebft/prime/internal/sys/ports"
	"github.com/primebft/prime/internal/sys/shell"
)

// The example script rebuilds every replica while a client writes. A new frontend then finds each acknowledged key.
func TestExampleRejuvenationScript(t *testing.T) {
	if _, err := exec.LookPath("flock"); err != nil || testing.Short() {
		t.Skip("long test that needs flock and GNU coreutils: make test-all runs it")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir(), prime: buildPrime(t), port: must(ports.Reserve(10))}
	s.tls = certify(t, s.path("tls.crt"), s.path("tls.key"))
	s.run("prime-etcd init --dir c --base-port %d", s.port)
	must(testcluster.Output(exec.Command("sh", "-ec", `cd "$0"; cp -Rp front1 unused
		for r in r?; do mkdir -p archive/host-$r; tar -C $r -cf archive/host-$r/$r-keys.tar .; done`, s.path("c"))))
	s.startReplicas("c/")
	t.Cleanup(s.killRebuilt)
	front, client := s.serve("c/front1", 0), s.client("", 0)
	turn := shell.Command("../../../../test/e2e/testdata/site/turn", s.prime().Path, testcluster.PrimeEtcd.Path(t),
		"replica --admin off")
	done := make(chan error, 1)
	go func() {
		_, err := testcluster.Output(script(t.Context(), s.prime().Path, "rejuvenate", "--dir", s.path("c"), "--once",
			"--command", turn))
		done <- err
	}()
	missing := map[string]bool{}
	for i, pace := 0, time.Tick(50*time.Millisecond); len(done) == 0; i++ {
		<-pace
		key := fmt.Sprint("key", i)
		if _, err := client.Put(testcluster.Within(t), key, ""); err == nil {
			missing[key] = true
		}
	}
	check(t, <-done)
	front.Stop()
	s.serve("c/unused", 1)
	acknowledged := len(missing)
	for _, kv := range must(s.client("", 1).Get(testcluster.Within(t), "key", clientv3.WithPrefix())).Kvs {
		delete(missing, string(kv.Key))
	}
	if acknowledged == 0 || len(missing) > 0 {
		t.Errorf("lost keys: %v", missing)
	}
	t.Logf("%d keys were acknowledged", acknowledged)
}

// killRebuilt kills the replicas that the script has started.
func (s *site) killRebuilt() {
	for _, r := range s.replicas {
		text, _ := os.ReadFile(r.Folder + "/lock")
		if pid, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil && pid > 1 {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
}
