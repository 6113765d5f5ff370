package succession

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
)

// forceIncomplete has all survivors accept a forced change, but none store its completion.
func (c cluster) forceIncomplete(change manage.Change) (manage.Cluster, *reconfig.Document) {
	c.t.Helper()
	change.Survivors, change.From, change.Valid = true, 1, 20*time.Second
	manager, d := c.sign(change)
	for _, id := range c.IDs() {
		defer vfs.Intercept(c.Dir(id), func(op vfs.Op) (func(), error) {
			if strings.Contains(op.Path, "2.completion") {
				return nil, syscall.ENOSPC
			}
			return nil, nil
		})()
	}
	if _, err := manager.Submit(c.t.Context(), changeFile); !errors.Is(err, manage.ErrPending) {
		c.t.Fatalf("%v, want ErrPending", err)
	}
	return manager, d
}

// changeWithoutKey makes a change from a new directory, which has only the configuration of r1.
func (c cluster) changeWithoutKey(change manage.Change) {
	c.t.Helper()
	manager, key := c.Operator()
	manager.Dir, manager.Confirm = root+"/keyless", func(string, manage.Plan) error { return nil }
	c.must(vfs.MkdirAll(manager.Dir, 0o755))
	for _, name := range []string{config.ClusterFile, reconfig.OperatorsFile} {
		text, err := vfs.ReadFile(filepath.Join(c.Dir(1), name))
		c.must(err)
		c.must(vfs.WriteFile(filepath.Join(manager.Dir, name), text, 0o644))
	}
	_, err := manager.Reconfigure(c.t.Context(), change, key)
	c.must(err)
}

// Seven replicas are forced down to n, and the last one loses its disk. Each remedy in its status brings it back.
func TestLostDiskAfterIncompleteShrink(t *testing.T) {
	for _, n := range []int{4, 3} {
		for _, remedy := range []string{"submit it again", "make another change"} {
			t.Run(fmt.Sprint(n, ", ", remedy), func(t *testing.T) {
				run(t, func(t *testing.T, c cluster) {
					kept := c.add(c.Client(), 5)
					c.keepOnly(n)
					manager, _ := c.forceIncomplete(settingChange(fmt.Sprint("f=", n-3)))
					c.wantCount(c.Client(), kept)
					c.LoseDisk(n)
					c.copyFiles(n, config.ClusterFile)
					vtime.Elapse(30 * time.Second)
					if s := c.Replica(n).Status().State; !strings.HasPrefix(s, "starting") || !strings.Contains(s, remedy) {
						t.Fatalf("its state is %q", s)
					}
					if remedy == "submit it again" {
						_, err := manager.Submit(t.Context(), filepath.Join(c.Dir(1), "epochs", "2.json"))
						c.must(err)
					} else {
						c.LoseDisk(n)
						change := settingChange("limits.sessions=30000")
						change.Absent = []int{n}
						c.changeWithoutKey(change)
						c.copyFiles(n, config.ClusterFile)
					}
					c.Wait("the recovery", func() bool { return c.Replica(n).Status().State == "running" })
					c.Kill(1) // the quorum needs the recovered replica
					c.wantCount(c.Client(), kept+1)
				}, primetest.WithSize(2, 0))
			})
		}
	}
}

// The key is lost, and the only survivor has no quorum without the replicas that wait for the completion.
func TestIncompleteShrinkWithoutQuorum(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		kept := c.add(c.Client(), 5)
		c.keepOnly(1)
		spares := []config.Replica{c.newSpare(2), c.newSpare(3)}
		_, d := c.forceIncomplete(manage.Change{Edits: config.Edits{Replace: spares, Settings: []string{"f=0"}}})
		added := c.startSpare(2, d)
		if vtime.Elapse(5 * time.Second); !strings.Contains(added.Status().State, "make another change") {
			t.Fatalf("its state is %q", added.Status().State)
		}
		c.must(added.Close())
		c.must(vfs.RemoveAll(spareDir(2)))
		c.changeWithoutKey(manage.Change{Survivors: true, From: 1, Absent: []int{3},
			Edits: config.Edits{Replace: []config.Replica{c.newSpare(2)}}})
		d, err := clusterdir.ReadChange(filepath.Join(c.Dir(1), "epochs", "3.json"))
		c.must(err)
		c.startSpare(2, d)
		c.wantCount(c.Client(), kept)
	})
}
