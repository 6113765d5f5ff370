package cluster

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestDoubtSurvivesRestarts: a replica is put back from an old copy of its folder, and started twice before anybody
// answers it. It has signed something since the copy was made, and needs a new key whenever it learns that.
func TestDoubtSurvivesRestarts(t *testing.T) { vtime.Test(t, testDoubtSurvivesRestarts) }

func testDoubtSurvivesRestarts(t *testing.T) {
	skipIfShort(t)
	p, all := startPlan(t, 1, 0, quick)
	mustSubmit(t, all[1].Replica, "before", 5)
	closed(t, all[1])
	backup := all[1].copy(t)
	all[1].open(t)
	mustSubmit(t, all[1].Replica, "since", 5)
	lose(t, all...)
	all[1].restore(t, backup)
	for range 2 { // nobody answers
		all[1].open(t)
		lose(t, all[1])
	}
	p.residents(t)
	reachAll(t, all, 2)
}

// TestHalfOfTheMachinesMove: all replicas are stopped, one after the other, and two of four are moved. The others have
// seen a little more than these, and could not renew them: two are no quorum. The cluster goes on.
func TestHalfOfTheMachinesMove(t *testing.T) { vtime.Test(t, testHalfOfTheMachinesMove) }

func testHalfOfTheMachinesMove(t *testing.T) {
	skipIfShort(t)
	_, all := startPlan(t, 1, 0, quick)
	mustSubmit(t, all[0].Replica, "before", 5)
	closed(t, all[0])
	mustSubmit(t, all[1].Replica, "without r1", 5)
	closed(t, all[1])
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := submitMany(ctx, all[2].Replica, "without a quorum", 5); err == nil {
		t.Fatal("two of four order updates")
	}
	if err := errors.Join(all[2].CloseNow(), all[3].CloseNow()); err != nil {
		t.Fatal(err)
	}
	for i, r := range all {
		if i < 2 {
			r.copyInPlace(t)
		}
		r.open(t)
	}
	if err := submitMany(within(t), all[0].Replica, "after", 5); err != nil {
		t.Fatalf("%v; r1 is %s; r2 is %s", err, all[0].Status().State, all[1].Status().State)
	}
}

// TestCopyOfWhoWaitsForItsKey: the folder of a replica is copied while that waits for a new key, and put back after it
// has signed with that key. It needs another one.
func TestCopyOfWhoWaitsForItsKey(t *testing.T) { vtime.Test(t, testCopyOfWhoWaitsForItsKey) }

func testCopyOfWhoWaitsForItsKey(t *testing.T) {
	skipIfShort(t)
	p, all := startPlan(t, 1, 0, quick)
	closed(t, all[1])
	if err := prime.Forget(p.Load(2), "a test"); err != nil {
		t.Fatal(err)
	}
	backup := all[1].copy(t)
	all[1].open(t)
	reachAll(t, all, 2)
	mustSubmit(t, all[1].Replica, "with its new key", 5)
	lose(t, all[1])
	all[1].restore(t, backup)
	all[1].open(t)
	reachAll(t, all, 3)
}

// TestDiskComesBackTooLate: the disk of a replica's log is not there at a start, so it gets a new key. Then the disk is
// there again, with the log of the former epoch. The replica goes on with its new key, and with the log that it has had
// since.
func TestDiskComesBackTooLate(t *testing.T) { vtime.Test(t, testDiskComesBackTooLate) }

func testDiskComesBackTooLate(t *testing.T) {
	skipIfShort(t)
	_, all := startPlan(t, 1, 0, quick)
	mustSubmit(t, all[1].Replica, "before", 5)
	closed(t, all[1])
	log, disk := filepath.Join(all[1].dir, node.LogFolder), filepath.Join(t.TempDir(), "disk")
	if err := errors.Join(os.CopyFS(disk, os.DirFS(log)), os.RemoveAll(log), os.Mkdir(log, 0o700)); err != nil {
		t.Fatal(err)
	}
	all[1].open(t)
	reachAll(t, all, 2)
	mustSubmit(t, all[1].Replica, "without its disk", 5)
	closed(t, all[1])
	if err := errors.Join(os.RemoveAll(log), os.CopyFS(log, os.DirFS(disk))); err != nil {
		t.Fatal(err)
	}
	all[1].open(t)
	mustSubmit(t, all[1].Replica, "with its disk", 5)
	if s := all[1].Status(); s.Epoch != 2 {
		t.Errorf("r2 is in epoch %d", s.Epoch)
	}
}
