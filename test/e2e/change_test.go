package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// TestChangeIsKilled: all replicas and the command are killed at each step of a change. When they run again, all
// replicas are in the same epoch, and the same command brings the change to its end.
func TestChangeIsKilled(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := forgetful(t, "durable", "digest")
	sent := uint64(0)
	submit := func() {
		c.submitAt(1, fmt.Sprint("update ", sent))
		sent++
	}
	for i, step := range []struct {
		who  int // 0 is the command
		says string
	}{
		{0, "voted for the change"},
		{2, "reached the last ordinal of this epoch"}, // that of the decision
		{3, "a quorum has the last checkpoint of this epoch"},
		{4, "entering the next epoch"},
	} {
		c.start(1, 2, 3, 4)
		submit()
		words := []string{"change", "--dir", c.folder(1), "--operator-key", filepath.Join(c.dir, "operator.key"), "--yes",
			fmt.Sprintf("limits.sessions=%d", 20_000+i)}
		change := spawn(t, "prime", words...)
		speaker := change
		if step.who > 0 {
			speaker = c.run[step.who]
		}
		speaker.WaitOutput(step.says, func(text string) bool { return strings.Contains(text, step.says) })
		change.Signal(syscall.SIGKILL)
		c.kill(1, 2, 3, 4)
		change.WaitExit()

		c.start(1, 2, 3, 4)
		submit()
		if r := prime(t, nil, words...); r.code != 0 {
			t.Fatalf("killed when r%d said %q, and then: exit %d\n%s%s", step.who, step.says, r.code, r.out, r.err)
		}
		submit()
		place := c.agree(sent, 1, 2, 3, 4)
		if want := uint32(i + 2); place.Epoch != want {
			t.Fatalf("the cluster is in epoch %d after %d changes", place.Epoch, i+1)
		}
		c.kill(1, 2, 3, 4)
	}
}

// TestApplicationProcessesStay: applications in processes of their own keep their state when the cluster changes, and
// when their replica starts again in the next epoch.
func TestApplicationProcessesStay(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := forgetful(t, "durable", "socket", replicasSubmit)
	application := func(i int) {
		spawn(t, "app-socket", filepath.Join(c.folder(i), "app.sock"), filepath.Join(c.folder(i), "words.json"))
	}
	c.start(1, 2, 3, 4)
	for i := 1; i <= 4; i++ {
		application(i)
	}
	count := func(want string) {
		t.Helper()
		out := must(t, "submit", "--dir", c.folder(1), "--json", "word")
		if !strings.Contains(out, `"result":"`+want+`"`) {
			t.Fatalf("%s, want the result %s", out, want)
		}
	}
	count("MQ==") // 1 in base64
	if r := prime(t, nil, "change", "--dir", c.folder(2), "--operator-key", filepath.Join(c.dir, "operator.key"), "--yes",
		"limits.sessions=20000"); r.code != 0 {
		t.Fatalf("exit %d\n%s%s", r.code, r.out, r.err)
	}
	count("Mg==")
	c.kill(1)
	c.start(1)
	application(1)
	count("Mw==")
}
