// Package checkpoints does the disk and network work for the checkpoints of one replica in one epoch. Packages keeper
// and recovery make the decisions.
//
//	host (checkpoint due) → Executed → application → Make → writer → store → Post (CheckpointWritten)
//	host (Stable) → Handle → writer → store
//	host (Lacks) → fetcher ⇄ Applier.Steer; fetcher → agent ⇄ peers → Post (Fetched), Applier.Fetched
//
// Methods that take a *host.Host run on the node's loop. Only methods that say so wait for the disk.
package checkpoints

import (
	"context"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/apply/history"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/keeper"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/server/mailbox"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/internal/sys/iolock"
	"github.com/primebft/prime/transport"
)

// Directory, in a durable replica's data directory, has its checkpoints.
const Directory = "checkpoints"

// EphemeralBytes is the memory for the checkpoints of an ephemeral replica.
const EphemeralBytes = 1 << 30

// Options configure a Service.
type Options struct {
	Config    config.Config
	Shared    *host.Shared
	Changes   *reconfig.Chain // nil if the cluster cannot be reconfigured
	First     uint32          // the cluster's first epoch
	Began     uint64          // ordinal after which this epoch began; 0 if it is the first, or that is unknown
	Storage   *Storage
	Applier   *delivery.Applier
	Transport transport.Transport
	Asker     *operator.Asker // reaches the peers as a reader; nil for their client ports
	Troubles  *health.List
	Log       *slog.Logger

	// Post queues an input for the host, and Fail stops the replica after a storage error. Neither may block.
	Post func(func(*host.Host, clock.Instant))
	Fail func(error)
	// Newest asks the peers for the checkpoint with which a replica can join the epoch. It may be nil in the first.
	Newest func(context.Context) (transfer.Target, bool)
}

// Service writes, stores, serves and fetches checkpoints. It implements delivery.Checkpoints.
type Service struct {
	o       Options
	store   *snapshot.Store
	agent   *transfer.Agent
	history *history.File // see OpenHistory

	space space

	ctx      context.Context // ends with Stop
	cancel   context.CancelFunc
	writes   *mailbox.Mailbox[write]
	pruning  chan struct{} // wakes the writer for a new stable checkpoint, or a change of the Trust
	flush    chan struct{} // wakes the fetcher
	sweeping chan struct{} // wakes the sweeper

	copying iolock.Mutex
	copied  transfer.Target // see keepEvidence

	told atomic.Pointer[follower.Checkpoint] // caches ForReaders

	mu       sync.Mutex // never held across I/O
	keeper   keeper.Keeper
	long     longTransfer
	lost     transfer.Target // see refetch
	progress time.Time       // see WritingSince
	ahead    ahead
	pace     requestPace
	stats    Stats
	repair   repair
}

// Stats counts the checkpoints of a replica in this epoch and process.
type Stats struct {
	Made     uint64 `json:"made"`     // by this replica
	Skipped  uint64 `json:"skipped"`  // because the one before was still being written, or there was no room
	Last     uint64 `json:"last"`     // ordinal of the last one made, or of the newest on disk at the start
	LastMS   int64  `json:"last_ms"`  // how long that took to be written
	Stable   uint64 `json:"stable"`   // ordinal of the newest that is known to be stable
	Bytes    uint64 `json:"bytes"`    // of the last one made
	Restored uint64 `json:"restored"` // ordinal of the last one, local or fetched, that the replica resumed from
	Jumps    uint64 `json:"jumps"`    // fetched checkpoints that it installed
	Fetched  uint64 `json:"fetched"`  // bytes that peers sent
}

// Open opens the store unless an earlier epoch has, and waits for the disk. The caller must call Close.
func Open(o Options) (*Service, error) {
	s := &Service{o: o, writes: mailbox.New[write](),
		pruning: make(chan struct{}, 1), flush: make(chan struct{}, 1), sweeping: make(chan struct{}, 1)}
	var err error
	if s.store, err = o.Storage.enter(s); err != nil {
		return nil, err
	}
	var older []uint64
	for _, m := range s.store.List() {
		if s.stats.Last != 0 {
			older = append(older, s.stats.Last)
		}
		s.stats.Last, s.stats.Bytes = m.Ordinal, m.TotalBytes
	}
	o.Storage.Pins.Inherit(time.Now(), older)
	if now := time.Now(); o.Began > 0 && s.stats.Last <= o.Began {
		s.pace.written(now, now) // the core ignores requests just after the checkpoint that ended the previous epoch
	}
	s.repair.losses = s.store.Losses()
	s.keepRecords(0)
	s.agent = s.newAgent()
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.keepEvidence() // before a fetched checkpoint can replace it
	return s, nil
}

func (s *Service) durable() bool { return s.o.Config.Node.Storage.Mode == config.StorageDurable }

// Run does the work until Stop, and returns when it no longer uses the disk.
func (s *Service) Run() {
	var workers sync.WaitGroup
	s.resumeSpool()
	workers.Go(func() { s.agent.Run(s.ctx) })
	workers.Go(s.runFetcher)
	workers.Go(s.runSweeper)
	if s.durable() {
		workers.Go(s.removeOldHistories)
	}
	s.runWriter()
	workers.Wait()
	s.agent.Passed(math.MaxUint64) // closes the files of an unfinished transfer
}

// Stop ends Run and all waiting for peers. Stored checkpoints remain readable.
func (s *Service) Stop() { s.cancel() }

// Close closes the epoch's history, and waits for the disk.
func (s *Service) Close() {
	s.Stop()
	_ = s.history.Close() // a restart relies only on what was synced
}

// step runs inputs of the keeper under the lock, and wakes the fetcher if they have caused work.
func (s *Service) step(inputs func(*keeper.Keeper)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before, lacks := s.keeper.Stable(), s.keeper.Lacks()
	inputs(&s.keeper)
	if stable := s.keeper.Stable(); stable != before {
		// A transfer may be about to begin with the previous checkpoint.
		s.keepRecords(slices.Min(append(s.o.Storage.Pins.Ordinals(time.Now(), true), before.Ordinal)))
		proof := recovery.Agreed
		if d := s.forced(); d != nil && d.Change.Survivors.Digest == stable.Digest {
			proof = recovery.Named
		}
		s.o.Applier.Learn(stable, proof)
	}
	if s.keeper.Lacks() != lacks {
		chans.Wake(s.flush)
	}
}

// Executed takes the host's deliveries, also during a replay, before the application gets them.
func (s *Service) Executed(h *host.Host, all []effect.Delivery) {
	s.step(func(k *keeper.Keeper) {
		for i := range all {
			if k.Executed(h, &all[i]) {
				s.stats.Jumps++
			}
		}
	})
}

// Handle takes the rest of an output of the host.
func (s *Service) Handle(h *host.Host, out *host.Output) {
	if out.RaisedLimit != 0 {
		s.o.Log.Warn("storage.max_bytes is too small for the protocol's state, so the write-ahead log may exceed it; "+
			"raise the setting, and check the free disk space", "needed", out.RaisedLimit, "at_most", int64(leastCeiling))
	}
	if out.Stable == nil && out.Lacks == nil && out.Abandoned == 0 {
		return
	}
	if l := out.Lacks; l != nil && len(l.Proof.Votes) < s.o.Shared.Group().Quorum() &&
		!s.o.Applier.Trust().Accepts(recovery.Attested) {
		s.o.Log.Warn("this replica needs ordinals that its peers no longer hold, but the application states differ; "+
			"waiting for a checkpoint that a quorum has", "ordinal", l.Ordinal)
		out.Lacks = nil
	} else if l != nil {
		s.o.Log.Warn("this replica needs ordinals that its peers no longer hold; fetching a checkpoint",
			"ordinal", l.Ordinal, "digest", l.Digest.String())
	}
	s.step(func(k *keeper.Keeper) { k.Handle(h, out) })
	if out.Stable != nil {
		chans.Wake(s.pruning)
	}
}

// Known records a checkpoint that became stable before this start.
func (s *Service) Known(t transfer.Target) { s.step(func(k *keeper.Keeper) { k.Learn(t) }) }

// Tick takes the application's last ordinal, once a second.
func (s *Service) Tick(h *host.Host, now clock.Instant, applied uint64) {
	s.watchHistory()
	attested := h.Uncontested()
	s.o.Applier.Learn(transfer.Target{Ordinal: attested.Ordinal, Digest: attested.Digest}, recovery.Attested)
	var missed uint64
	s.step(func(k *keeper.Keeper) {
		if missed = k.Applied(applied); missed != 0 {
			s.stats.Skipped++
		}
	})
	if missed != 0 {
		h.CheckpointFailed(now, missed)
	}
}

// Stats returns the counters and the progress of the last transfer.
func (s *Service) Stats() (Stats, transfer.Progress) {
	s.mu.Lock()
	defer s.mu.Unlock()
	stats, p := s.stats, s.agent.Progress()
	stats.Stable, stats.Fetched = s.keeper.Stable().Ordinal, p.Total
	return stats, p
}
