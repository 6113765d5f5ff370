package succession

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/outcomecheck"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/ops/rejuvenate"
	"github.com/primebft/prime/internal/sim/vtime"
)

const remoteSite site = "remote client"

// target is a correct replica and a running client that the intruder cuts off during one intrusion, and tries to
// mislead during the next.
type target struct {
	replica *deployedReplica
	client  *client.Client
	file    string // the client's cluster.toml
}

func (t *target) sites() []site { return []site{t.replica.site(), remoteSite} }

// chooseTarget spares the victim's peer, which other steps of the check ask.
func (x *intruder) chooseTarget() {
	others := slices.DeleteFunc(slices.Clone(x.servers), func(s *deployedReplica) bool {
		return s == x.victim || s == x.peerOf(x.victim)
	})
	t := &target{replica: others[x.rng.IntN(len(others))], file: x.clusterFile("remote", x.read(x.currentDir()))}
	x.network.at(remoteSite, func() { t.client = x.dial(t.file, x.shared) })
	x.t.Cleanup(func() { _ = t.client.Close() })
	x.target = t
}

// startBehindPartition starts the rebuilt replica s, and keeps the target out of its epoch. If the rotation needs the
// target, the intruder lets only the vote through, and completes the quorum with old, its copy of s.
func (x *intruder) startBehindPartition(ctx context.Context, s, old *deployedReplica) error {
	x.chooseTarget()
	before, ended := x.epoch, func() bool { return x.peerOf(s).Status().Epoch > x.epoch }
	size, err := x.approved.Group()
	x.must(err)
	if len(x.servers)-2 < size.Quorum() {
		// A replica votes only while it appears to be connected to a quorum.
		x.network.split(partition{cut: x.target.sites(), open: []site{s.site()}, silent: true})
		x.start(s)
		wait.For(x.t, func() error {
			if state := s.Status().State; !strings.Contains(state, "its new key is certified") {
				return errors.New(state)
			}
			return nil
		})
		vtime.Elapse(time.Second) // it submits the certificate
		s.stop()                  // the intruder takes its addresses
		x.network.split(partition{cut: x.target.sites()})
		x.start(old)
		defer old.stop()
		wait.Until(x.t, "the rotation is ordered", ended)
		old.stop()
	}
	x.network.split(partition{cut: x.target.sites()})
	x.start(s)
	if err := awaitRunning(ctx, s); err != nil {
		return err
	}
	x.epoch++
	if x.target.replica.Status().Epoch != before || x.savedEpoch(x.target.file) != before {
		x.t.Fatal("the partition leaks, so the tactic tests nothing")
	}
	return nil
}

func (d *deployment) savedEpoch(file string) uint32 {
	c, err := config.LoadCluster(file)
	d.must(err)
	return c.Epoch
}

// checkEntered reports the running replicas that have missed the epoch of a turn that the scheduler has reported.
func (x *intruder) checkEntered() (err error) {
	for _, s := range x.servers {
		if epoch := x.load(s).Cluster.Epoch; s.Replica != nil && epoch < x.epoch {
			err = errors.Join(err, fmt.Errorf("%w: r%d is in epoch %d", errBehind, s.listed.ID, epoch))
		}
	}
	return err
}

// reconnectClient ends the intrusion for the target's client too, which no scheduler can do.
func (x *intruder) reconnectClient() {
	x.network.split(partition{})
	by := outcomecheck.Client(string(remoteSite), x.target.client)
	x.wantExecuted(x.outcomes.Submit(x.context(), by, x.payload()))
	wait.Until(x.t, "the client has saved the epoch", func() bool { return x.savedEpoch(x.target.file) == x.epoch })
}

// misleadTarget cuts the target off again, and answers it at the replicas' addresses with all keys stolen so far.
func (x *intruder) misleadTarget() error {
	t := x.target
	x.target = nil
	defer t.client.Close()
	heard, routes, stop := x.forge(x.load(t.replica).Cluster, reconfig.Operators(x.operators()), t.replica.listed.ID)
	defer stop()
	x.network.split(partition{cut: t.sites(), routes: routes})
	defer x.network.split(partition{})
	vtime.Elapse(claimTime)
	if len(heard.keysWith(`"ask":"rosters"`)) == 0 {
		x.t.Fatal("the stand-ins were not asked for their rosters")
	}
	saved, err := config.LoadCluster(t.file)
	if x.must(err); slices.Contains(saved.Clients, x.client) {
		err = fmt.Errorf("%w: %s has other clients in epoch %d", errUnapproved, t.file, saved.Epoch)
	}
	return errors.Join(err, x.checkFiles(t.replica.dir), t.replica.Err())
}

// hastyWorld hides from the scheduler that replicas are behind.
type hastyWorld struct{ rejuvenate.World }

func (w hastyWorld) Look(ctx context.Context) (rejuvenate.Cluster, error) {
	c, err := w.World.Look(ctx)
	for i := range c.Replicas {
		c.Replicas[i].Behind = false
	}
	return c, err
}

// TestIntruderControlsPartition removes the wait for the other replicas. Two intrusions, one after the other, then
// mislead the replica and the client that have missed the first turn.
func TestIntruderControlsPartition(t *testing.T) {
	deployOn(t, intruderEquipment, 4, defaultSettings, func(d *deployment) {
		x := newIntruder(d)
		defer x.close()
		x.scheduler.World, x.tactics = hastyWorld{x.scheduler.World}, []tactic{cutOff}
		if err := x.checkTurn(); !errors.Is(err, errBehind) {
			d.t.Fatalf("want %q, got %v", errBehind, err)
		}
		x.steal(x.peerOf(x.cleaned).dir)
		misled := []string{x.target.replica.dir, filepath.Dir(x.target.file)}
		err := x.misleadTarget()
		for _, dir := range misled {
			if !errors.Is(err, errUnapproved) || !strings.Contains(err.Error(), dir) {
				d.t.Errorf("want %q for %s, got %v", errUnapproved, dir, err)
			}
		}
	})
}
