package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestCheckpointsAreLost: a replica whose epoch began with a checkpoint that is gone comes back by itself, as one whose
// log is.
func TestCheckpointsAreLost(t *testing.T) { vtime.Test(t, testCheckpointsAreLost) }

func testCheckpointsAreLost(t *testing.T) {
	skipIfShort(t)
	_, all := startPlan(t, 1, 0, quick)
	if err := prime.Forget(closed(t, all[1]), "it is cleaned"); err != nil {
		t.Fatal(err)
	}
	all[1].open(t)
	reachAll(t, all, 2)
	mustSubmit(t, all[0].Replica, "before", 5)
	closed(t, all[2])
	if err := os.RemoveAll(filepath.Join(all[2].dir, checkpoints.Directory)); err != nil {
		t.Fatal(err)
	}
	all[2].open(t)
	reachAll(t, all, 3)
	mustSubmit(t, all[2].Replica, "after", 5)
}

// closed ends a replica, and returns its configuration.
func closed(tb testing.TB, r *resident) prime.Config {
	tb.Helper()
	if err := r.Close(); err != nil {
		tb.Fatal(err)
	}
	return r.load(tb)
}

// awaitIdle must precede closing all replicas in turn. A client can have its result while a copy of the update is still
// in flight at another replica, whose Close would then wait for a quorum that has gone.
func awaitIdle[R interface{ Status() prime.Status }](tb testing.TB, all []R) {
	tb.Helper()
	vtime.Elapse(10 * time.Millisecond) // for copies that no replica has read yet
	for i, r := range all {
		wait.Until(tb, "the replica's own updates are executed", func() bool {
			s := r.Status()
			queued := s.Admission.Waiting + s.Admission.InFlight + s.Queues.SubmitUpdates
			return queued == 0 && s.Lanes[i].Executed == s.Lanes[i].Held
		})
	}
}

// TestLogComesLate: two of four replicas are started while the disk of their logs is not there. The others cannot give
// them new keys. Started again with their logs, they go on as if nothing had happened.
func TestLogComesLate(t *testing.T) { vtime.Test(t, testLogComesLate) }

func testLogComesLate(t *testing.T) {
	skipIfShort(t)
	_, all := startPlan(t, 1, 0, quick)
	mustSubmit(t, all[0].Replica, "before", 5)
	folder := func(r *resident) string { return filepath.Join(r.dir, node.LogFolder) }
	for _, r := range all[2:] {
		closed(t, r)
		if err := os.Rename(folder(r), folder(r)+".elsewhere"); err != nil {
			t.Fatal(err)
		}
		if err := os.Mkdir(folder(r), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for _, r := range all[2:] {
		r.open(t)
	}
	for _, r := range all[2:] {
		r.says(t, "renewing")
		closed(t, r)
		if err := os.RemoveAll(folder(r)); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(folder(r)+".elsewhere", folder(r)); err != nil {
			t.Fatal(err)
		}
	}
	for _, r := range all[2:] {
		r.open(t)
	}
	mustSubmit(t, all[2].Replica, "after", 5)
	if s := all[3].Status(); s.Epoch != 1 {
		t.Errorf("r4 has got a new key, in epoch %d", s.Epoch)
	}
}

// TestMostDisksAreLost: three of four replicas have only the copies of their keys left, and the fourth is not there
// yet. They do not begin the cluster anew.
func TestMostDisksAreLost(t *testing.T) { vtime.Test(t, testMostDisksAreLost) }

func testMostDisksAreLost(t *testing.T) {
	skipIfShort(t)
	_, all := startPlan(t, 1, 0, quick)
	mustSubmit(t, all[0].Replica, "before", 5)
	awaitIdle(t, all)
	for _, r := range all {
		closed(t, r)
	}
	for _, r := range all[1:] {
		r.identityOnly(t)
	}
	for _, r := range all[1:] {
		r.open(t)
	}
	for _, r := range all[1:] {
		r.says(t, "no answer from r1")
	}
}

// says waits until a replica's state has some words in it. It must not begin its work before.
func (r *resident) says(tb testing.TB, words string) {
	tb.Helper()
	wait.For(tb, func() error {
		s := r.Status()
		if s.State == "running" {
			tb.Fatalf("%s runs, and has executed %d", r.name, s.Executed)
		}
		if !strings.Contains(s.State, words) {
			return fmt.Errorf("%s is %s", r.name, s.State)
		}
		return nil
	})
}
