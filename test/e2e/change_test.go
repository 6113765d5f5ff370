package e2e

import (
	"fmt"
	"syscall"
	"testing"
)

// TestChangeIsKilled: all replicas and the command are killed at each step of a change. When they run again, all
// replicas are in the same epoch, and the same command brings the change to its end.
func TestChangeIsKilled(t *testing.T) {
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
		c.Start(1, 2, 3, 4)
		submit()
		words := []string{"change", "--dir", c.DirOf(1), "--operator-key", c.OperatorKey(), "--yes",
			fmt.Sprintf("limits.sessions=%d", 20_000+i)}
		change := spawn(t, "prime", words...)
		speaker := change
		if step.who > 0 {
			speaker = c.Procs[step.who]
		}
		speaker.WaitText(step.says)
		change.Signal(syscall.SIGKILL)
		c.Kill(1, 2, 3, 4)
		change.WaitExit()

		c.Start(1, 2, 3, 4)
		submit()
		if r := c.Run(words...); r.Code != 0 {
			t.Fatalf("killed when r%d said %q, and then: %v", step.who, step.says, r)
		}
		submit()
		place := c.agree(sent, 1, 2, 3, 4)
		if want := uint32(i + 2); place.Epoch != want {
			t.Fatalf("the cluster is in epoch %d after %d changes", place.Epoch, i+1)
		}
		c.Kill(1, 2, 3, 4)
	}
}

// TestApplicationProcessesStay: applications in processes of their own keep their state when the cluster changes, and
// when their replica starts again in the next epoch.
func TestApplicationProcessesStay(t *testing.T) {
	c := forgetful(t, "durable", "socket", replicasSubmit)
	c.Start(1, 2, 3, 4)
	for i := 1; i <= 4; i++ {
		c.startCounter(i)
	}
	c.countWord(1, "1")
	c.Change(c.DirOf(2), "limits.sessions=20000").Must()
	c.countWord(1, "2")
	c.Kill(1)
	c.Start(1)
	c.startCounter(1)
	c.countWord(1, "3")
}
