package checkpoints

import (
	"cmp"
	"math"
	"sync"
	"time"

	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/conf/capacity"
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
	node, g := &s.o.Config.Node, s.o.Shared.Group()
	rate := transfer.RateFor(s.o.Shared.Limits().OriginRate)
	if capacity.Paces(node.Network) { // the pacer gives blocks only what other traffic leaves
		rate = transfer.DefaultRate
	}
	return transfer.NewAgent(transfer.AgentOptions{
		Fetch: transfer.Options{Self: group.ID(node.ID), N: g.N(), F: g.F(),
			Session: uint64(time.Now().UnixNano()), Store: s.store},
		Serve: transfer.ServerOptions{N: g.N(), Store: s.store, Rate: rate,
			Credit:    min(transfer.DefaultCredit, node.Network.BudgetBytes/2),
			Requested: func(from group.ID, r transfer.Request) { s.o.Storage.Pins.Peer(time.Now(), from, r) }},
		Send: func(to group.ID, frame []byte) {
			s.o.Transport.Send(int(to), transport.Frame{Class: transport.Bulk, Source: node.ID, Bytes: frame})
		},
		Done: s.fetched, Failed: s.fetchFailed,
	})
}

// Deliver takes a peer's frame of class transport.Bulk. It blocks while the transfer is behind, until Stop.
func (s *Service) Deliver(from group.ID, frame []byte) { s.agent.Deliver(s.ctx, from, frame) }

// Replanned implements delivery.Checkpoints.
func (s *Service) Replanned() { chans.Wake(s.flush) }

// headPoll is how often the fetcher looks for the head of a checkpoint that the application is to match.
const headPoll = 20 * time.Millisecond

// runFetcher reports the transfers to the applier, and carries out its plans. The agent's methods may wait for the disk.
func (s *Service) runFetcher() {
	defer s.closeSpool()
	real, plan := clock.NewReal(), recovery.Plan{}
	for {
		facts := s.transfers(plan.Phase == recovery.Matching)
		plan = s.o.Applier.Steer(facts)
		s.steerSpool(&plan.Transfer, &facts)
		var again <-chan time.Time
		switch fetches := s.steerAgent(real.Now(), &plan.Transfer); {
		case plan.Phase == recovery.Matching && facts.Head != plan.Transfer.Fetch:
			again = time.After(headPoll)
		case fetches || s.spool() != nil:
			again = time.After(keeper.RetryInterval)
		}
		select {
		case <-again:
		case <-s.flush:
		case <-s.ctx.Done():
			return
		}
	}
}

// steerAgent starts, repeats or ends a transfer, and reports whether one is needed.
func (s *Service) steerAgent(now clock.Instant, t *recovery.Transfer) bool {
	s.mu.Lock()
	target := cmp.Or(s.lost, t.Fetch)
	due := s.keeper.Start(now, target)
	if due && target.Ordinal == 0 {
		s.long.fetching = 0
	}
	s.mu.Unlock()
	s.agent.Hold(t.Hold)
	switch {
	case !due:
	case target.Ordinal == 0:
		s.agent.Passed(math.MaxUint64)
	case t.Hold == transfer.Assembling:
		s.agent.Passed(target.Ordinal - 1)
		s.agent.Fetch(target)
	case t.First.Ordinal != 0 && !s.agent.Progress().Active():
		s.agent.Fetch(t.First)
		s.agent.Fetch(target) // only the alternative, in case the peers have removed the first
	default:
		s.agent.Fetch(target)
	}
	return target.Ordinal != 0
}

// fetched passes a complete checkpoint to the core, if that needs it, and to the applier.
func (s *Service) fetched(t transfer.Target, from *snapshot.Checkpoint) {
	defer s.Replanned()
	s.noteRoom(nil)
	s.o.Log.Info("checkpoint fetched", "ordinal", t.Ordinal, "bytes", from.Manifest().TotalBytes)
	var c *delivery.Checkpoint
	var err error
	if !s.onlyForSpool(t) {
		c, err = s.lease(t.Digest)
	}
	if err != nil {
		s.o.Log.Error("cannot read a fetched checkpoint; check that all replicas run the same version",
			"ordinal", t.Ordinal, "why", err)
	}
	s.step(func(k *keeper.Keeper) {
		s.long.fetching, s.long.known = 0, s.certified()
		if c == nil {
			return
		}
		s.long.arrived = follower.Checkpoint{Ordinal: t.Ordinal, Digest: t.Digest, Sum: c.Due.Digest,
			Records: c.Due.Records, Snapshot: hasState(c.Due.Content)}
		s.o.Applier.Fetched(c)
		if k.Fetched(t) {
			s.o.Post(func(h *host.Host, now clock.Instant) { h.Fetched(now, c.Due.State, t.Digest) })
		}
	})
}

func (s *Service) fetchFailed(t transfer.Target, err error) {
	s.noteRoom(err)
	s.step(func(*keeper.Keeper) { s.long.fetching = 0 })
	s.o.Log.Error("cannot fetch a checkpoint; retrying", "ordinal", t.Ordinal, "why", err)
}

// FetchInitial fetches the state with which the replica joins its epoch. It returns when the core has a state, or after
// Stop.
func (s *Service) FetchInitial() {
	var first sync.Once
	for joined := false; !joined; {
		if t, ok := s.o.Newest(s.ctx); ok {
			first.Do(func() { s.joinAt(t) })
			s.step(func(k *keeper.Keeper) { k.Join(t) })
		}
		if chans.Sleep(s.ctx, keeper.RetryInterval) != nil {
			return
		}
		s.step(func(k *keeper.Keeper) { joined = k.Joined() })
	}
}

// joinAt prepares for the checkpoint that the peers have named. The replica may have missed a forced reconfiguration.
func (s *Service) joinAt(t transfer.Target) {
	kept := t.Ordinal
	if s.At(kept) != t {
		kept--
	}
	if err := s.joinHistory(t, kept); err != nil {
		s.o.Fail(err)
	}
}
