package releases

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/app/remote"
	"github.com/primebft/prime/internal/lab/wait"
)

// tally counts updates. The update "stamp" stores a value that depends on the program.
type tally struct{ stamp, count, value int }

func (a *tally) Deliver(batch []app.Record) [][]byte {
	return app.Func(func(r app.Record) []byte {
		if a.count++; string(r.Payload) == "stamp" {
			a.value = a.stamp
		}
		return fmt.Append(nil, a.count, a.value)
	}).Deliver(batch)
}

func (a *tally) Snapshot() (app.Snapshot, error) {
	return app.Bytes(fmt.Appendln(nil, a.count, a.value)), nil
}

func (a *tally) Restore(from io.Reader) error {
	_, err := fmt.Fscan(from, &a.count, &a.value)
	return err
}

// startTally starts a replica with an application at its socket, which ends with the replica.
func (c *replicas) startTally(r *release, id, stamp int) {
	p := spawn(c.t, r.program(c.t, "prime"), "run", "--dir", c.DirOf(id))
	c.Procs[id] = p
	ctx, cancel := context.WithCancel(c.t.Context())
	c.detach[id] = cancel
	go func() {
		_ = remote.Serve(ctx, filepath.Join(c.DirOf(id), "app.sock"), &tally{stamp: stamp}, remote.Options{})
	}()
}

// restartTally kills a replica if it still runs, and starts it with the correct application.
func (c *replicas) restartTally(r *release, id int) {
	c.endTally(id)
	c.startTally(r, id, 0)
}

func (c *replicas) endTally(id int) {
	if p := c.Procs[id]; p != nil {
		c.detach[id]()
		p.Kill()
		delete(c.Procs, id)
	}
}

// state returns a replica's state; empty if it does not respond.
func (c *replicas) state(id int) string {
	var s struct{ State string }
	text := c.Run("status", "--dir", c.DirOf(id), "--json").Out
	_ = json.Unmarshal([]byte(text), &s) // the output is empty without a response
	return s.State
}

// diverge gives r3 and r4 another state than r1 and r2, and waits until a replica of release 7 has stopped for that.
func diverge(t *testing.T) *replicas {
	c := newCluster(t, release7, "--readers", "any")
	c.application("socket")
	c.detach = map[int]context.CancelFunc{}
	for i, id := range c.IDs {
		c.startTally(release7, id, i/2)
	}
	for _, id := range c.IDs {
		c.ready(id)
		// A backup is refused while the applications are not attached.
		c.Procs[id].WaitText("application attached")
	}
	c.submit(1, "stamp")
	backup := spawn(t, append([]string{today.program(t, "prime")}, c.backupArguments()...)...)
	c.someone("state has diverged")
	backup.Kill()
	return c
}

func (c *replicas) backupArguments() []string {
	return []string{"backup", "--dir", c.Dir, "--key", c.OperatorKey(), filepath.Join(c.t.TempDir(), "backup")}
}

// wantEqual checks that each replica has executed the first update once, and returns their common value.
func (c *replicas) wantEqual() (value int) {
	for _, id := range c.IDs {
		wait.Until(c.t, "the replica to run", func() bool { return c.state(id) == "running" })
	}
	c.submit(4, "add") // so that the backup needs a new checkpoint
	today.prime(c.t, c.backupArguments()...)
	for i, id := range c.IDs {
		wait.Until(c.t, "the dispute to end", func() bool {
			return !strings.Contains(today.prime(c.t, "status", "--dir", c.DirOf(id), "--json"), "states-differ")
		})
		var count, got int
		_, err := fmt.Sscan(string(c.submit(id, "add").Value), &count, &got)
		if err != nil || count != i+3 || i > 0 && got != value {
			c.t.Fatalf("r%d has %d updates and the value %d, after %d (%v)", id, count, got, value, err)
		}
		value = got
	}
	return value
}

// The repair works on the directories that a split of 2:2 has left under release 7.
func TestRepairAfterRelease7(t *testing.T) {
	c, chosen := diverge(t), 0
	wait.Until(t, "all replicas to respond, and one application to run", func() bool {
		var states []string
		for _, id := range c.IDs {
			if p := c.Procs[id]; p == nil || strings.Contains(p.Output(), "state has diverged") {
				c.restartTally(release7, id)
			}
			states = append(states, c.state(id))
		}
		if chosen = 1 + slices.Index(states, "running"); chosen == 0 || slices.Contains(states, "") {
			return false
		}
		for _, id := range c.IDs {
			c.endTally(id)
		}
		t.Logf("the replicas were %q", states)
		record, _ := os.ReadFile(filepath.Join(c.DirOf(chosen), "contradicted")) // it may have stopped meanwhile
		return !strings.Contains(string(record), `"contradicted"`)
	})
	survivors := []int{chosen, (chosen+1)%4 + 1} // one of each pair
	absent := slices.DeleteFunc(slices.Clone(c.IDs), func(id int) bool { return slices.Contains(survivors, id) })
	for _, id := range survivors {
		c.startTally(today, id, 0)
		// The change would remove a survivor that does not respond yet.
		wait.Until(t, "the survivor to respond", func() bool { return c.state(id) != "" })
	}
	wait.For(t, func() error {
		return c.Change(c.Dir, "--survivors", fmt.Sprint("--from=r", chosen),
			fmt.Sprintf("--absent=r%d,r%d", absent[0], absent[1])).Check()
	})
	for _, id := range absent {
		c.startTally(today, id, 0)
		wait.Until(t, "the next epoch", func() bool {
			if !c.Procs[id].Running() { // it was ahead of the survivors
				c.restartTally(today, id)
			}
			return strings.Contains(c.Procs[id].Output(), "epoch=2")
		})
	}
	c.wantEqual()
}
