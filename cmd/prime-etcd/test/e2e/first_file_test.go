package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
	"github.com/primebft/prime/internal/sys/ports"
)

// A frontend and the commands work from the first cluster.toml after each replica has rotated its key twice.
func TestFirstFileAfterTwoRoundsOfRotations(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir(), prime: buildPrime(t), port: must(ports.Reserve(10))}
	s.tls = certify(t, s.path("tls.crt"), s.path("tls.key"))
	s.run("prime-etcd init --dir c --base-port %d", s.port)
	s.concatenate("first/cluster.toml", "c/cluster.toml")
	s.startReplicas("c/")
	write := func() int64 {
		defer s.serve("c/front1", 0).Stop()
		client := s.client("", 0)
		defer client.Close()
		return must(client.Put(testcluster.Within(t), "key", "")).Header.Revision
	}
	before := write()
	for range 2 {
		for i, r := range s.replicas {
			r.Stop()
			s.run("prime recover --dir c/r%d --why rejuvenation", i+1)
			check(t, r.Again(testcluster.Within(t)))
		}
		for _, r := range s.replicas { // they forget the pause between two rotations of one replica
			r.Stop()
		}
		s.startReplicas("c/")
	}
	if got := write(); got != before+1 {
		t.Errorf("revision %d after %d", got, before)
	}
	status := s.run("prime status --dir first --wait")
	if !strings.Contains(status, fmt.Sprint("epoch ", 1+2*len(s.replicas))) {
		t.Errorf("the status lacks the current epoch:\n%s", status)
	}
	const key = "--key c/front1/front.key"
	s.run("prime submit --dir first %s --receipt receipt.json update", key)
	s.run("prime backup --dir first %s --newest backup", key)
	s.run("prime follow --cluster first/cluster.toml %s --once", key)
}
