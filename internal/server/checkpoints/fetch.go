package checkpoints

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/conf/capacity"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/keeper"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/transport"
)

func (s *Service) newAgent() *transfer.Agent {
	node, g, strategy := &s.o.Config.Node, s.o.Shared.Group(), transfer.Bandwidth
	if node.Transfer.Strategy == config.StrategyLatency {
		strategy = transfer.Latency
	}
	rate := transfer.RateFor(s.o.Shared.Limits().OriginRate)
	if capacity.Paces(node.Network) { // the pacer gives blocks only what other traffic leaves
		rate = transfer.DefaultRate
	}
	return transfer.NewAgent(transfer.AgentOptions{
		Fetch: transfer.Options{Self: group.ID(node.ID), N: g.N(), F: g.F(), Strategy: strategy,
			Variant: node.Transfer.Variant, Session: uint64(time.Now().UnixNano()), Store: s.store},
		Serve: transfer.ServerOptions{N: g.N(), Store: s.store, Rate: rate,
			Credit:    min(transfer.DefaultCredit, node.Network.BudgetBytes/2),
			Requested: func(from group.ID, r transfer.Request) { s.o.Pins.Peer(time.Now(), from, r) }},
		Send: func(to group.ID, frame []byte) {
			s.o.Transport.Send(int(to), transport.Frame{Class: transport.Bulk, Source: node.ID, Bytes: frame})
		},
		Done: s.fetched, Failed: s.fetchFailed,
	})
}

// Deliver takes a peer's frame of class transport.Bulk. It blocks while the transfer is behind, until Stop.
func (s *Service) Deliver(from group.ID, frame []byte) { s.agent.Deliver(s.ctx, from, frame) }

// runFetcher passes the keeper's outputs to the agent, whose methods may wait for the disk.
func (s *Service) runFetcher() {
	defer s.closeSpool()
	for real := clock.NewReal(); ; {
		s.mu.Lock()
		out, deadline, request := s.keeper.Flush(real.Now()), s.keeper.Deadline(), s.keeper.Requested()
		s.mu.Unlock()
		switch {
		case s.tendSpool(request):
		case out.Cancel:
			s.agent.Passed(math.MaxUint64)
		case out.Fetch.Ordinal != 0:
			s.agent.Fetch(out.Fetch)
		}
		if s.long.spool != nil {
			deadline = min(deadline, real.Now().Add(keeper.RetryInterval))
		}
		var retry <-chan time.Time
		if deadline != clock.Never {
			retry = time.After(deadline.Sub(real.Now()))
		}
		select {
		case <-retry:
		case <-s.flush:
		case <-s.ctx.Done():
			return
		}
	}
}

// fetched passes a complete checkpoint to its consumers.
func (s *Service) fetched(t transfer.Target, from *snapshot.Checkpoint) {
	defer chans.Wake(s.flush)
	if s.noteRoom(nil); s.long.inherited().Base.Digest == t.Digest && s.requested() != t {
		s.o.Log.Info("checkpoint fetched", "ordinal", t.Ordinal, "bytes", from.Manifest().TotalBytes)
		return // it may be of an earlier epoch, so only the replay uses it
	}
	c, err := s.read(from)
	if err == nil && c.Due.State.Ordinal != t.Ordinal {
		err = errHead
	}
	if err != nil {
		s.o.Log.Error("cannot read a fetched checkpoint; check that all replicas run the same version",
			"ordinal", t.Ordinal, "why", err)
		return
	}
	s.o.Log.Info("checkpoint fetched", "ordinal", t.Ordinal, "bytes", from.Manifest().TotalBytes)
	s.long.mu.Lock()
	s.long.fetched = follower.Checkpoint{Ordinal: t.Ordinal, Digest: t.Digest, Sum: c.Due.Digest, Records: c.Due.Records,
		Snapshot: hasState(c.Due.Content)}
	s.long.mu.Unlock()
	s.o.Records.Step(recovery.Event{Kind: recovery.Fetched, Ordinal: t.Ordinal})
	s.step(func(k *keeper.Keeper) {
		forCore, forApplication := k.Fetched(t)
		if forCore {
			s.o.Post(func(h *host.Host, now clock.Instant) { h.Fetched(now, c.Due.State, t.Digest) })
		}
		if forApplication {
			s.o.Records.Arrived(c)
		}
	})
}

func (s *Service) fetchFailed(t transfer.Target, err error) {
	s.noteRoom(err)
	s.o.Log.Error("cannot fetch a checkpoint; retrying", "ordinal", t.Ordinal, "why", err)
}

// Seek fetches the state with which the replica joins its epoch. It returns when the core has a state, or after Stop.
// snapshots says whether the application may have them.
func (s *Service) Seek(snapshots bool) {
	var first sync.Once
	for joined := false; !joined; {
		if t, ok := s.o.Newest(s.ctx); ok {
			first.Do(func() { s.removeRolledBack(t, snapshots) })
			s.step(func(k *keeper.Keeper) { k.Join(t) })
		}
		if chans.Sleep(s.ctx, keeper.RetryInterval) != nil {
			return
		}
		s.step(func(k *keeper.Keeper) { joined = k.Joined() })
	}
}

// removeRolledBack removes the checkpoints that conflict with the state with which the replica joins. A forced
// reconfiguration in a missed epoch leaves such checkpoints, and they would keep the replica from writing its own.
//
// The application may have kept the discarded updates too, even if the data directory is new. So after any forced
// reconfiguration, it must install the fetched state whatever position it reports. Initial handles one of this epoch.
func (s *Service) removeRolledBack(joinAt transfer.Target, snapshots bool) {
	keep := joinAt.Ordinal
	if s.At(keep) != joinAt {
		keep--
	}
	err := s.rollBack(keep)
	if err == nil && snapshots && s.forced() == nil && s.everForced() {
		s.o.Records.Step(recovery.Event{Kind: recovery.Forced, Ordinal: joinAt.Ordinal})
		err = s.o.Records.SaveRecovery()
	}
	if err != nil {
		s.o.Fail(fmt.Errorf("cannot remove a checkpoint that a forced reconfiguration rolled back: %w", err))
	}
}

// everForced reports whether the stored reconfigurations include a forced one.
func (s *Service) everForced() bool {
	return s.o.Changes != nil &&
		slices.ContainsFunc(s.o.Changes.After(0), func(d *reconfig.Document) bool { return d.Change.Survivors != nil })
}

// rollBack removes the checkpoints after an ordinal, and then the record of a divergence there. In the opposite order,
// a crash could leave a diverged checkpoint that counts as sound.
func (s *Service) rollBack(kept uint64) error {
	if err := s.store.Undo(kept); err != nil {
		return err
	}
	s.o.Records.Step(recovery.Event{Kind: recovery.RolledBack, Ordinal: kept})
	return s.o.Records.SaveRecovery()
}

// Fetch implements delivery.Checkpoints.
func (s *Service) Fetch(t transfer.Target) {
	s.step(func(k *keeper.Keeper) { k.Request(keeper.Application, t) })
}

// Lend implements delivery.Checkpoints.
func (s *Service) Lend(c *delivery.Checkpoint) {
	s.step(func(k *keeper.Keeper) { k.Lend(c.Due.State.Ordinal) })
}
