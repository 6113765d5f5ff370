package succession

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
)

// One survivor and f new machines keep the cluster's size. The others return together after the change has expired.
// They are a quorum of the old epoch, but must not resume it, not even before the new machines have started.
//
//make:test-long
func TestAbsentWithOneSurvivor(t *testing.T) {
	runSizes(t, func(t *testing.T, c cluster) {
		kept := c.add(c.Client(), 5)
		c.keepOnly(1)
		ids := c.IDs()
		stay := len(ids) - c.Config().F
		change := manage.Change{Survivors: true, From: 1, Valid: 20 * time.Second, Absent: ids[1:stay]}
		for _, id := range ids[stay:] {
			change.Replace = append(change.Replace, c.newSpare(id))
		}
		manager, d := c.sign(change)
		_, err := manager.Submit(t.Context(), changeFile)
		c.must(err)
		c.Restart(1)
		vtime.Elapse(change.Valid)
		for _, id := range ids[1:] {
			c.Restart(id)
		}
		vtime.Elapse(5 * time.Second)
		for _, id := range ids[1:] {
			if s := c.Replica(id).Status(); s.Epoch != 1 || !strings.HasPrefix(s.State, "starting") {
				t.Fatalf("r%d is in epoch %d: %s", id, s.Epoch, s.State)
			}
		}
		for _, id := range ids[stay:] {
			c.startSpare(id, d)
		}
		vtime.Elapse(5 * time.Second)
		c.wantStopped(prime.ErrRemoved, ids[stay:]...)
		c.wantCount(c.Client(), kept)
		for _, id := range change.Absent {
			c.waitCount(id, kept+1)
		}
	})
}

// The other replicas resume the old epoch while the only survivor is down. When it returns, they must save their
// updates and stop, although they have a quorum.
func TestOldQuorumFollowsCompletion(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		conn := c.Client()
		kept := c.add(conn, 5)
		c.keepOnly(1)
		c.force(manage.Change{Absent: []int{2, 3}, Edits: sized(0, 1)})
		c.Kill(1)
		for id := 2; id <= 4; id++ {
			c.Restart(id)
		}
		for range 3 {
			_, err := c.Replica(2).Submit(t.Context(), []byte("add"))
			c.must(err)
		}
		c.Restart(1)
		vtime.Elapse(20 * time.Second)
		c.wantStopped(prime.ErrGivenUp, 2, 3)
		c.wantStopped(prime.ErrRemoved, 4)
		if saved, _ := vfs.ReadFile(filepath.Join(c.Dir(2), "given-up.json")); bytes.Count(saved, []byte("\n")) != 3 {
			t.Errorf("want 3 saved updates:\n%s", saved)
		}
		c.Restart(2)
		c.wantCount(c.Client(), kept)
	}, primetest.WithReplicasSubmit())
}

// A command without --out fails at a write of r2. The survivor's own file finishes it, also after the deadline.
//
//make:test-long
//make:test-virtual .2.json_0.
func TestInterruptedForcedChange(t *testing.T) {
	for _, x := range []struct {
		fails string
		pause time.Duration
	}{{"2.json", 0}, {"2.json", 30 * time.Second}, {"2.completion", 30 * time.Second}} {
		t.Run(fmt.Sprint(x), func(t *testing.T) {
			run(t, func(t *testing.T, c cluster) {
				kept := c.add(c.Client(), 5)
				c.keepOnly(2)
				undo := vfs.Intercept(c.Dir(2), func(op vfs.Op) (func(), error) {
					if strings.Contains(op.Path, x.fails) {
						return nil, syscall.ENOSPC
					}
					return nil, nil
				})
				manager, key := c.confirming()
				change := manage.Change{Survivors: true, Absent: []int{3}, Valid: 20 * time.Second, Edits: sized(0, 1)}
				_, err := manager.Reconfigure(t.Context(), change, key)
				if undo(); !errors.Is(err, manage.ErrPending) || c.keyFiles(manager.Dir) != 1 {
					t.Fatalf("%v, want ErrPending and a saved key", err)
				}
				vtime.Elapse(time.Second + x.pause)
				for range 2 {
					_, err = manager.Submit(t.Context(), filepath.Join(c.Dir(1), "epochs", "2.json"))
					c.must(err)
				}
				if c.keyFiles(manager.Dir)+c.keyFiles(filepath.Join(c.Dir(1), "epochs")) != 0 {
					t.Error("the key is still stored")
				}
				c.Wait("r2 to follow", func() bool { return c.Replica(2).Status().Epoch == 2 })
				c.Kill(1)
				c.Restart(3) // only r2 can show it the completion
				c.Wait("r3 to follow", func() bool { return c.Replica(3).Status().Epoch == 2 })
				c.wantCount(c.Client(), kept)
			})
		})
	}
}

// A file of release 5 has no key, and so no completion. Submitting it again brings in an absent replica.
//
//make:test-long
//make:test-virtual n=4
func TestForcedChangeWithoutKey(t *testing.T) {
	runSizes(t, func(t *testing.T, c cluster) {
		kept := c.add(c.Client(), 5)
		c.keepOnly(1)
		manager, keyed := c.sign(manage.Change{Survivors: true, From: 1, Absent: []int{2, 3}, Edits: sized(0, 1)})
		d, err := reconfig.NewDocument(keyed.Change)
		c.must(err)
		_, key := c.Operator()
		d.Sign(key)
		c.must(vfs.WriteFile(changeFile, d.Encode(), 0o644))
		r, err := manager.Submit(t.Context(), changeFile)
		if c.must(err); !strings.Contains(r.Left[0], "run prime change submit") {
			t.Errorf("remaining steps: %q", r.Left)
		}
		c.Restart(2)
		_, err = manager.Submit(t.Context(), changeFile)
		c.must(err)
		c.wantCount(c.Client(), kept)
	})
}

// The operator's cluster.toml and r1 have missed a key rotation. The other survivor has a newer state, and must not be
// discarded unless the operator names it, whether it is the replica with the new key or not.
func TestStaleDirectoryKeepsSurvivor(t *testing.T) {
	for _, survivor := range []int{2, 3} {
		t.Run(fmt.Sprint("r", survivor), func(t *testing.T) {
			run(t, func(t *testing.T, c cluster) {
				c.add(c.Client(), 2)
				c.WaitConverged()
				manager, key := c.confirming()
				c.Kill(1)
				c.LoseDisk(2)
				c.Restart(2)
				c.Wait("the key rotation", func() bool { return c.Replica(survivor).Status().Epoch == 2 })
				for _, id := range []int{5 - survivor, 4, 5, 6} {
					c.Kill(id)
				}
				c.Restart(1)
				change := manage.Change{Survivors: true, From: 1, Edits: sized(0, 0)}
				_, err := manager.Reconfigure(t.Context(), change, key)
				if !errors.Is(err, manage.ErrConflict) || !strings.Contains(err.Error(), fmt.Sprint(survivor, " reports epoch 2")) {
					t.Fatalf("%v, want ErrConflict", err)
				}
				change.Remove, change.DryRun = []int{survivor}, true
				_, err = manager.Reconfigure(t.Context(), change, key)
				c.must(err)
			}, primetest.WithSize(1, 1))
		})
	}
}

// wantStopped checks that replicas have stopped by themselves.
func (c cluster) wantStopped(want error, ids ...int) {
	c.t.Helper()
	for _, id := range ids {
		if err := c.Replica(id).Err(); !errors.Is(err, want) {
			c.t.Fatalf("r%d has the error %v, want %v", id, err, want)
		}
		c.Kill(id)
	}
}

// keyFiles counts the files in a directory that contain a submission key.
func (c cluster) keyFiles(dir string) (count int) {
	c.t.Helper()
	entries, err := vfs.ReadDir(dir)
	c.must(err)
	for _, e := range entries {
		text, _ := vfs.ReadFile(filepath.Join(dir, e.Name())) // it may be a directory
		count += bytes.Count(text, []byte("submission_key"))
	}
	return count
}
