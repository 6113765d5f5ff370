package succession

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
)

// crashWhileEntering begins epoch 2. r1 stores the change, and fails before it has a log of that epoch.
func (c cluster) crashWhileEntering() {
	c.WaitConverged()
	defer vfs.Intercept(c.Dir(1), func(op vfs.Op) (func(), error) {
		if op.Kind.Mutates() && strings.Contains(op.Path, datadir.LogDir+"-2") { // a trial only reads it
			return nil, syscall.EIO
		}
		return nil, nil
	})()
	manager, key := c.Operator()
	c.succeeds(manager.Reconfigure(c.limit(time.Minute), settingChange("name=other"), key))
	c.Wait("r1 to fail", func() bool { return c.Replica(1).Err() != nil })
}

// restartWithoutQuorum kills r1 and all replicas beyond the survivors. It restarts r1, whose start cannot finish.
func (c cluster) restartWithoutQuorum(survivors int, fromCopy bool) {
	for _, id := range append(c.IDs()[survivors:], 1) {
		c.Kill(id)
	}
	if fromCopy {
		c.must(vfs.Rename(c.Dir(1), root+"/original"))
		c.copyTree(root+"/original", c.Dir(1))
	}
	c.Restart(1)
	vtime.Elapse(30 * time.Second)
	if s := c.Replica(1).Status(); !strings.HasPrefix(s.State, "starting") {
		c.t.Fatalf("r1 is %s", s.State)
	}
}

func (c fixture[A]) copyTree(from, to string) {
	c.must(vfs.MkdirAll(to, 0o700))
	entries, err := vfs.ReadDir(from)
	c.must(err)
	for _, e := range entries {
		source, target := filepath.Join(from, e.Name()), filepath.Join(to, e.Name())
		if e.IsDir() {
			c.copyTree(source, target)
			continue
		}
		content, err := vfs.ReadFile(source)
		c.must(err)
		c.must(vfs.WriteFile(target, content, 0o600))
	}
}

func TestSurvivorWithEmptyLogOffersItsState(t *testing.T) {
	for survivors := 1; survivors <= 2; survivors++ {
		t.Run(fmt.Sprint(survivors, " survivors"), func(t *testing.T) {
			run(t, func(t *testing.T, c cluster) {
				kept := c.add(c.Client(), 5)
				c.crashWhileEntering()
				c.restartWithoutQuorum(survivors, false)
				c.forceWithSpares(survivors)
				c.wantCount(c.Client(), kept)
			})
		})
	}
}

// A survivor that is restored from a copy may have acknowledged updates since. With an empty log it is refused, and
// otherwise the plan must not rule out such updates.
func TestCopiedSurvivorProvesNoCompleteness(t *testing.T) {
	for _, emptyLog := range []bool{true, false} {
		t.Run(fmt.Sprint("empty log: ", emptyLog), func(t *testing.T) {
			run(t, func(t *testing.T, c cluster) {
				c.add(c.Client(), 5)
				if c.WaitConverged(); emptyLog {
					c.crashWhileEntering()
				}
				c.restartWithoutQuorum(2, true)
				manager, key := c.Operator()
				var shown *manage.Survivors
				manager.Confirm = func(_ string, p manage.Plan) error {
					shown = p.Survivors
					return errors.New("declined")
				}
				_, err := manager.Reconfigure(t.Context(), c.forced(3, 4), key)
				if emptyLog && !strings.Contains(fmt.Sprint(err), "r1 has no state to continue from") {
					t.Errorf("r1 was not refused: %v", err)
				}
				if !emptyLog && (shown == nil || !shown.UnknownMore) {
					t.Errorf("the plan does not warn of missing updates: %+v, %v", shown, err)
				}
			})
		})
	}
}
