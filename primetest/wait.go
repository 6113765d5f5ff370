package primetest

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/server/node"
)

// probeInterval is the time between two requests that give a leader something to order.
const probeInterval = 100 * time.Millisecond

var errUnmet = errors.New("the condition is not met")

// Wait calls condition repeatedly, with pauses of a few milliseconds, until it returns true. what completes the
// failure message "timed out waiting for ...", for example "the lease to expire".
func (c *Cluster[A]) Wait(what string, condition func() bool) {
	c.t.Helper()
	var stop error
	met := false
	ctx, cancel := c.context()
	defer cancel()
	_ = wait.Poll(ctx, func() error {
		stop = c.unexpectedStop() // first, so that a condition can wait for a replica to stop
		if met = condition(); met || stop != nil {
			return nil
		}
		return errUnmet
	})
	switch {
	case met:
	case stop != nil:
		c.t.Fatalf("primetest: while waiting for %s, %v\n%s", what, stop, c)
	default:
		c.t.Fatalf("primetest: timed out after %v waiting for %s\n%s", c.settings.timeout, what, c)
	}
}

// Leader waits until all healthy replicas have installed the same view, and returns its leader. That replica may be
// down or Byzantine, if the others have not replaced it yet.
func (c *Cluster[A]) Leader() int {
	c.t.Helper()
	return c.waitLeader("the replicas to agree on a leader", 0, func() {})
}

// WaitNewLeader waits until all healthy replicas have installed the same view with a leader other than old, and returns
// that leader.
//
// Replicas judge a leader by how it orders requests, so WaitNewLeader keeps submitting requests that applications see
// as no-op records. If the test has chosen an old protocol version, disabled checkpoints or removed all clients, it
// must keep submitting updates itself.
func (c *Cluster[A]) WaitNewLeader(old int) int {
	c.t.Helper()
	c.member(old)
	probe := func() {}
	cfg := c.Config()
	admitted := cfg.AnyClient || slices.Contains(cfg.Clients, client.PublicKey(c.settings.probe))
	if admitted && feature.RequestedCheckpoints.In(cfg.Rules) && cfg.Limits.CheckpointOrdinals > 0 {
		conn := c.dial(c.settings.probe)
		defer conn.Close()
		probe = c.prober(conn)
	}
	return c.waitLeader(fmt.Sprintf("a leader other than r%d", old), old, probe)
}

// prober returns a function that submits a checkpoint request, unless it has just done so. Under a client's key, that
// request is ordered, has no effect, and is left out of the stream.
func (c *Cluster[A]) prober(conn *client.Client) func() {
	var last time.Time
	return func() {
		if ids := c.healthy(); len(ids) > 0 && time.Since(last) >= probeInterval {
			last = time.Now()
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			context.AfterFunc(ctx, cancel)
			_, _ = conn.SubmitAsync(ctx, []byte(host.CheckpointRequest), client.Via(ids[0])) // it gets no result
		}
	}
}

func (c *Cluster[A]) waitLeader(what string, old int, probe func()) int {
	c.t.Helper()
	var first *prime.Status
	c.Wait(what, func() bool {
		probe()
		first = nil
		return c.allHealthy(func(s *prime.Status) bool {
			first = cmp.Or(first, s)
			return isRunning(s) && s.Installed && s.Epoch == first.Epoch && s.View == first.View && s.Leader != old
		})
	})
	return first.Leader
}

// WaitConverged waits until all healthy replicas run in the same epoch, and their applications have every update that
// any correct replica had executed before the call. It fails the test if their stream digests differ. It also works
// while updates continue. To compare the applications' snapshots too, call [Cluster.Checkpoint].
func (c *Cluster[A]) WaitConverged() {
	c.t.Helper()
	target := c.highestOrdinal()
	c.Wait(fmt.Sprintf("the replicas to converge at ordinal %d or later", target), func() bool {
		var epoch uint32
		if !c.allHealthy(func(s *prime.Status) bool {
			epoch = cmp.Or(epoch, s.Epoch)
			return isRunning(s) && s.Epoch == epoch && s.Application.Ordinal >= target
		}) {
			return false
		}
		digests := c.digestsAt(target)
		if slices.Contains(digests, "") { // a replica has installed a later checkpoint
			target = c.highestOrdinal()
			return false
		}
		if len(slices.Compact(digests)) > 1 {
			c.t.Fatalf("primetest: the replicas' streams differ at ordinal %d\n%s", target, c)
		}
		return true
	})
}

// digestsAt returns each healthy replica's stream digest at an ordinal, or "" if it does not have it.
func (c *Cluster[A]) digestsAt(ordinal uint64) (digests []string) {
	for _, id := range c.healthy() {
		r, digest := c.Replica(id), ""
		if sum, ok := r.DigestAt(ordinal); ok {
			digest = hex.EncodeToString(sum[:])
		} else if s := r.Status(); s.Ordinal == ordinal {
			digest = s.StreamDigest
		}
		digests = append(digests, digest)
	}
	return digests
}

// highestOrdinal returns the last ordinal that any correct replica has executed.
func (c *Cluster[A]) highestOrdinal() uint64 {
	highest := c.reached
	for _, m := range *c.members.Load() {
		if r := m.run.Load(); r.attack.Load() == nil {
			highest = max(highest, r.replica.Status().Ordinal)
		}
	}
	return highest
}

// connected returns the running replicas that have uncut links to a quorum of running replicas, including themselves.
func (c *Cluster[A]) connected() (ids []int) {
	members, quorum := *c.members.Load(), group.MustNew(c.config.F, c.config.K).Quorum()
	for i, m := range members {
		reachable := 0
		for _, peer := range members {
			if peer.run.Load().up() && !c.network.isCut(m.peerAddress, peer.peerAddress) {
				reachable++
			}
		}
		if m.run.Load().up() && reachable >= quorum {
			ids = append(ids, i+1)
		}
	}
	return ids
}

// healthy returns the connected replicas that are not Byzantine.
func (c *Cluster[A]) healthy() []int {
	byzantine := c.byzantine()
	return slices.DeleteFunc(c.connected(), func(id int) bool { return byzantine.Has(group.ID(id)) })
}

// allHealthy reports whether there are healthy replicas, and the status of each meets a condition.
func (c *Cluster[A]) allHealthy(condition func(*prime.Status) bool) bool {
	ids := c.healthy()
	for _, id := range ids {
		if s := c.Replica(id).Status(); !condition(&s) {
			return false
		}
	}
	return len(ids) > 0 && c.unexpectedStop() == nil
}

func isRunning(s *prime.Status) bool { return s.State == node.StateRunning }

// unexpectedStop returns an error if a correct replica has stopped without a call of Kill.
func (c *Cluster[A]) unexpectedStop() error {
	for i, m := range *c.members.Load() {
		if r := m.run.Load(); r.replica != nil && !r.up() && !r.killed.Load() && r.attack.Load() == nil {
			why := cmp.Or(r.replica.Err(), errors.New("it was closed"))
			return fmt.Errorf("r%d has stopped: %w; if the test expects that, call Kill(%d)", i+1, why, i+1)
		}
	}
	return nil
}

// openDispute returns an error if a correct replica runs, and its state differs from those of more than f peers.
func (c *Cluster[A]) openDispute() error {
	for i, m := range *c.members.Load() {
		if r := m.run.Load(); r.up() && r.attack.Load() == nil {
			if votes := r.replica.Status().Votes; votes != nil && votes.Differ {
				return fmt.Errorf("the application states differ: %s; if the test expects that, call Kill(%d)", votes, i+1)
			}
		}
	}
	return nil
}

// String describes each replica in one line: its state, epoch, view, progress and injected faults.
func (c *Cluster[A]) String() string {
	var text strings.Builder
	members := *c.members.Load()
	for i, m := range members {
		r := m.run.Load()
		fmt.Fprintf(&text, "r%d: %s", i+1, r.describe())
		if b := r.attack.Load(); b != nil {
			fmt.Fprintf(&text, "; Byzantine (%s)", b.Name)
		}
		separator := "; cut off from"
		for j, peer := range members {
			if c.network.isCut(m.peerAddress, peer.peerAddress) {
				fmt.Fprintf(&text, "%s r%d", separator, j+1)
				separator = ","
			}
		}
		text.WriteByte('\n')
	}
	return text.String()
}

func (r *run) describe() string {
	if r.replica == nil {
		return "not started"
	}
	s := r.replica.Status()
	if r.killed.Load() {
		return fmt.Sprintf("killed in epoch %d at ordinal %d", s.Epoch, s.Ordinal)
	}
	text := fmt.Sprintf("%s; epoch %d, view %d, leader r%d, ordinal %d, applied %d, checkpoint %d, digest %.8s, "+
		"connected %d/%d", s.State, s.Epoch, s.View, s.Leader, s.Ordinal, s.Application.Ordinal, s.Checkpoints.Stable,
		s.StreamDigest, s.Connected, len(s.Peers)+1)
	if !s.Installed {
		text += "; changing views"
	}
	if len(s.Blacklist) > 0 {
		text += fmt.Sprint("; proven faulty: ", s.Blacklist)
	}
	if err := r.replica.Err(); err != nil {
		text += "; stopped: " + err.Error()
	}
	return text
}
