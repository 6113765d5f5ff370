package releases

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime/app/remote"
	"github.com/primebft/prime/internal/lab/wait"
)

// slowTally does not return from Restore before its gate is closed.
type slowTally struct {
	tally
	gate     chan struct{}
	restores atomic.Int32
}

func (a *slowTally) Restore(from io.Reader) error {
	a.restores.Add(1)
	<-a.gate
	return a.tally.Restore(from)
}

// awayFor runs r1 to r3 with one release, and returns once they no longer hold what r4 has missed.
func awayFor(t *testing.T, senders *release) *replicas {
	c := newCluster(t, latest, "--readers", "any", "--replicas-submit")
	c.application("socket")
	for name, value := range map[string]string{"ordinal_window": "16", "history": "16", "checkpoint_ordinals": "128",
		"deliver_bytes": `"4MiB"`, "watch_bytes": `"1MiB"`} {
		c.Set(name, value)
	}
	c.detach = map[int]context.CancelFunc{}
	for id := 1; id <= 3; id++ {
		c.startTally(senders, id, 0)
	}
	for id := 1; id <= 3; id++ {
		c.ready(id)
	}
	for range 300 {
		c.submit(1, "add")
	}
	return c
}

func TestTransferToLatestRelease(t *testing.T) {
	c := awayFor(t, today)
	c.startTally(latest, 4, 0)
	c.Procs[4].WaitText("checkpoint fetched")
	c.ready(4)
	wait.Until(t, "r4 to catch up", func() bool { return c.state(4) == "running" && c.status(4).Ordinal >= 300 })
	c.submit(4, "add")
}

// The application at the socket restores for so long that its backlog overflows. It then executes the spool.
func TestSlowRestoreFromLatestRelease(t *testing.T) {
	c := awayFor(t, latest)
	a := &slowTally{gate: make(chan struct{})}
	c.Spawn(4)
	go func() { _ = remote.Serve(t.Context(), filepath.Join(c.DirOf(4), "app.sock"), a, remote.Options{}) }()
	wait.Until(t, "the spool to have records", func() bool {
		info, err := os.Stat(filepath.Join(c.DirOf(4), "checkpoints", "spool"))
		return err == nil && info.Size() > 1000
	})
	for range 1200 {
		c.submit(1, strings.Repeat("x", 32<<10))
	}
	close(a.gate)
	c.Procs[4].WaitText("computed a recent")
	wait.Until(t, "r4 to catch up", func() bool { return c.state(4) == "running" })
	c.submit(4, "add")
	if n := a.restores.Load(); n != 1 {
		t.Errorf("the application has restored %d checkpoints, want 1", n)
	}
}
