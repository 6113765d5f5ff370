package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/errkind"
)

// resettable starts ephemeral replicas with automatic resets, which have executed one update.
func resettable(t *testing.T, k int) []*resident {
	all := newPlan(t, 1, k, func(c *config.Cluster, n *config.Node) {
		quick(c, n)
		c.Reset, n.Storage.Mode = config.ResetAutomatic, config.StorageEphemeral
	}).residents(t)
	submitRounds(t, all[0], "before", 1)
	wantExecuted(t, 1, all...)
	return all
}

// restartInto opens stopped replicas, and reopens them after each ErrReset, until all run in an epoch.
// A replica that has reached the epoch but is still starting counts as stopped, so it is too early to stop another.
func restartInto(t *testing.T, epoch uint32, all ...*resident) {
	t.Helper()
	for _, r := range all {
		r.open(t)
	}
	runAfterReset(t, all, epoch)
}

// TestPowerLossDuringRejoin halts the key rotation of r4 by making one file unwritable at r2 and r3, or at r3 alone.
// Then all replicas lose power. They must agree on the successor of epoch 1, and order again.
//
//make:test-long
//make:test-virtual two_have_pledged
func TestPowerLossDuringRejoin(t *testing.T) {
	skipIfShort(t)
	const change = "epochs/2.json"
	for name, x := range map[string]struct {
		file    string
		writers int // the replicas that can write it
		epoch   uint32
	}{
		"two have pledged":     {datadir.PledgeFile, 2, 2},
		"a quorum has pledged": {change, 1, 3},
	} {
		vtime.Run(t, name, func(t *testing.T) {
			all := resettable(t, 0)
			for _, r := range all[x.writers:3] {
				if err := os.MkdirAll(filepath.Join(r.dir, x.file, "obstacle"), 0o755); err != nil {
					t.Fatal(err)
				}
			}
			lose(t, all[3])
			all[3].open(t)
			wait.Until(t, x.file+" is written", func() bool {
				_, first := os.Stat(filepath.Join(all[0].dir, x.file))
				_, last := os.Stat(filepath.Join(all[x.writers-1].dir, x.file))
				// A replica stops if it cannot store the change, perhaps before r1 has seen its pledge.
				return errors.Join(first, last) == nil || all[1].Err() != nil || all[2].Err() != nil
			})
			for _, r := range all {
				_ = r.CloseNow() // it may have failed already
			}
			for _, r := range all[x.writers:3] {
				if err := os.RemoveAll(filepath.Join(r.dir, x.file)); err != nil {
					t.Fatal(err)
				}
			}
			restartInto(t, x.epoch, all...)
			submitRounds(t, all[3], "after", 2)
			wantExecuted(t, 2, all...)
		})
	}
}

// TestRejoinAfterMissedReset: a replica is down during a reset, after which all its peers rotate their keys.
//
//make:test-long
func TestRejoinAfterMissedReset(t *testing.T) { vtime.Test(t, testRejoinAfterMissedReset) }

func testRejoinAfterMissedReset(t *testing.T) {
	skipIfShort(t)
	all := resettable(t, 1)
	lose(t, all...)
	peers, late := all[:5], all[5]
	restartInto(t, 2, peers...)
	if unused, _ := filepath.Glob(filepath.Join(all[0].dir, config.SessionKeys)); len(unused) > 0 {
		t.Errorf("the reset has left %v", unused)
	}
	for i, r := range peers {
		lose(t, r)
		r.open(t)
		reachAll(t, peers, uint32(3+i))
		submitRounds(t, r, r.name, 1)
		wantExecuted(t, i+1, peers...)
	}
	late.open(t)
	wantEnded(t, late.Replica, errkind.ErrReset)
	restartInto(t, 7, late)
	wantExecuted(t, len(peers), all...)
}

// TestRotationWaitsForStartingPeer: r1 restarts while r6 is down and r5 has not finished its start, which is one fault
// too many. r1 must report why r5 does not vote, and the cluster must recover when r6 returns.
//
//make:test-long
func TestRotationWaitsForStartingPeer(t *testing.T) {
	vtime.Test(t, testRotationWaitsForStartingPeer)
}

func testRotationWaitsForStartingPeer(t *testing.T) {
	skipIfShort(t)
	all := resettable(t, 1)
	lose(t, all...)
	restartInto(t, 2, all[:4]...)
	submitRounds(t, all[0], "after the reset", 1)
	wantExecuted(t, 1, all[:4]...)
	for _, r := range all[4:] { // they store the reset
		r.open(t)
		wantEnded(t, r.Replica, errkind.ErrReset)
	}
	lose(t, all[0])
	all[4].open(t)
	all[0].open(t)
	wait.Until(t, "r1 reports why r5 does not vote", func() bool {
		return strings.Contains(all[0].Status().State, "r5 is not ready: starting")
	})
	all[5].open(t)
	reachAll(t, all, 3)
	submitRounds(t, all[0], "after the rotation", 1)
	wantExecuted(t, 2, all...)
}
