package main

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/rpc/control"
)

func TestResumeWithNewKey(t *testing.T) {
	t.Parallel()
	c := serveForReceipts(t)
	for i, replica := range c.ports.Replicas { // without equal results, the command prints the number
		replica.OnReply = func(r *reply.Reply) bool { r.Result = []byte{byte(i)}; return true }
	}
	submit := func(number string) result {
		return command("submit", "--dir", c.dir, "--json", "--number", number, "x")
	}
	first := decode[undecided](t, submit("0").out)
	if !regexp.MustCompile(`^\d+@key-[0-9a-f]{8}$`).MatchString(first.Number) {
		t.Fatalf("%+v", first)
	}
	for _, number := range []string{first.Number, fmt.Sprint(first.Seq)} { // 1.8.0 printed the second form
		if again := decode[undecided](t, submit(number).out); again.Number != first.Number {
			t.Errorf("%s is retried as %+v", number, again)
		}
	}
	key := c.path(config.ClientKeyFile)
	if err := os.Remove(key); err != nil {
		t.Fatal(err)
	}
	if err := config.WriteKey(key, client.NewKey(), "a client"); err != nil {
		t.Fatal(err)
	}
	wantResult(t, submit(first.Number), exitUsage, "nothing was submitted; resubmit with that key")
	wantResult(t, command("submit", "--dir", serveStandIn(t, &standIn{}), "--number", first.Number, "x"), exitUsage,
		"but r3 has another one")
	if n := c.ports.Executed(); n != 1 {
		t.Errorf("%d updates were executed", n)
	}
}

// A replacement has the ID of the replica that gave the number, and a renumbered replica has another ID.
func TestResumeAtReplacedReplica(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "c")
	must(t, "init", "--dir", dir, "--replicas-submit")
	cluster, err := config.LoadCluster(filepath.Join(dir, config.ClusterFile))
	if err != nil {
		t.Fatal(err)
	}
	dir = filepath.Join(dir, "r3")
	server, err := control.Serve(dir, &standIn{}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	submit := func(number string) result {
		return command("submit", "--dir", dir, "--json", "--number", number, "full")
	}
	own, other := fingerprint(cluster.Replicas[2].PublicKey), fingerprint(cluster.Replicas[3].PublicKey)
	for _, number := range []string{"7", "7@r3", "7@r3-" + own, "7@r4-" + own} {
		if u := decode[undecided](t, submit(number).out); u.Number != "7@r3-"+own {
			t.Errorf("%s is retried as %+v", number, u)
		}
	}
	wantResult(t, submit("7@r3-"+other), exitUsage, "nothing was submitted; resubmit at that replica")
}
