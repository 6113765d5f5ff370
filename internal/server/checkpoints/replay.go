package checkpoints

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/reader"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/health"
)

// This file does the I/O of a long transfer (docs/spec/recovery.md). Package recovery makes the decisions.

// longTransfer is the epoch's session of the spool. The lock of the Service guards it, and only the fetcher starts and
// ends a spool.
type longTransfer struct {
	spool     *reader.Spool        // nil if there is none
	resumed   bool                 // it is from an earlier epoch or process, and so may be its base
	base      *snapshot.Checkpoint // leased; nil until it is stored
	inherited transfer.Target      // the base of a resumed spool, also after that has ended
	last      transfer.Target      // the base of the spool, or of the one before
	known     uint64               // recovery.Spool.Known
	sampled   time.Time            // when that was taken
	fetching  uint64               // ordinal of the transfer whose end has not been handled
	arrived   follower.Checkpoint  // since the last report
	head      follower.Checkpoint  // recovery.Transfers.Head of that report
}

var spoolPhases = [...]recovery.SpoolPhase{reader.SpoolWaiting: recovery.SpoolWaiting,
	reader.SpoolConfirming: recovery.SpoolConfirming, reader.SpoolRunning: recovery.SpoolRunning,
	reader.SpoolFailed: recovery.SpoolFailed}

var errNoSpool = errors.New("the spool has ended")

func (s *Service) spoolOptions() reader.SpoolOptions {
	c := &s.o.Config
	return reader.SpoolOptions{Dir: filepath.Join(c.Dir, Directory), News: s.Replanned,
		Options: reader.Options{Cluster: c.Cluster, Key: c.Key, Log: s.o.Log,
			Member: &reader.Member{ID: group.ID(c.Node.ID), Asker: s.o.Asker}}}
}

func (s *Service) canSpool() bool { return s.durable() && feature.Readers.In(s.o.Config.Cluster.Rules) }

func (s *Service) spool() *reader.Spool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.long.spool
}

// setSpool replaces the spool, which may be nil.
func (s *Service) setSpool(spool *reader.Spool, resumed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.long.base != nil {
		s.long.base.Release()
	}
	s.long = longTransfer{spool: spool, resumed: resumed, inherited: s.long.inherited, last: s.long.last,
		fetching: s.long.fetching}
}

// resumeSpool gives the spool of an earlier epoch or process a new session.
func (s *Service) resumeSpool() {
	if s.canSpool() {
		s.setSpool(reader.ResumeSpool(s.spoolOptions(), s.o.Storage.spool), true)
	}
	s.o.Storage.spool = nil
}

// closeSpool leaves the spool to the next epoch or process.
func (s *Service) closeSpool() {
	var left recovery.Transfers
	spool := s.spool()
	if spool != nil {
		left.Spool.Phase = recovery.SpoolConfirming
	}
	s.o.Applier.Steer(left)
	if spool != nil {
		s.o.Storage.spool = spool.Close()
		s.setSpool(nil, false)
	}
}

// awaitsSpool reports whether a resumed spool has yet to name its base, which no checkpoint may be removed before.
func (s *Service) awaitsSpool() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.long.spool != nil && s.long.resumed && s.long.sampled.IsZero()
}

// onlyForSpool reports whether a checkpoint may be of an earlier epoch, so that neither the core nor the stream can use it.
func (s *Service) onlyForSpool(t transfer.Target) bool {
	needed := s.o.Applier.Plan().Transfer.Fetch // always of this epoch, but f+1 votes suffice
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.long.inherited == t && s.keeper.Lacks() != t && s.keeper.Stable() != t && needed != t
}

// transfers returns the facts for the applier. With matching, the application waits for a head.
func (s *Service) transfers(matching bool) (f recovery.Transfers) {
	var head follower.Checkpoint
	if s.canSpool() && (matching || s.spool() == nil) && s.agent.Progress().Active() {
		if m, first, ok := s.agent.Head(); ok {
			head, _ = describe(transfer.Target{Ordinal: m.Ordinal, Digest: m.Digest()}, first)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	l := &s.long
	if p := s.agent.Progress(); p.Active() {
		l.fetching = p.Ordinal
	}
	if head.Ordinal == 0 && l.spool == nil {
		head = l.arrived
	}
	l.head, l.arrived = head, follower.Checkpoint{}
	if head.Snapshot && s.canSpool() {
		f.Head = transfer.Target{Ordinal: head.Ordinal, Digest: head.Digest}
	}
	f.CoreNeeds, f.Fetching = s.keeper.Lacks(), l.fetching
	if l.spool != nil {
		f.Spool = s.describeSpool()
	}
	f.Spool.Base = l.last
	return f
}

// describeSpool returns the facts of the spool, and leases its base once that is stored. The caller holds the lock.
func (s *Service) describeSpool() recovery.Spool {
	l, status := &s.long, s.long.spool.Status()
	if status.Phase == reader.SpoolConfirming {
		return recovery.Spool{Phase: recovery.SpoolConfirming}
	}
	l.last = transfer.Target{Ordinal: status.Base.Ordinal, Digest: status.Base.Digest}
	if l.resumed {
		l.inherited = l.last
	}
	if l.base == nil && l.fetching != l.last.Ordinal {
		l.base = s.store.Lease(l.last.Digest)
	}
	if time.Since(l.sampled) >= time.Second {
		l.known, l.sampled = status.Known, time.Now()
	}
	return recovery.Spool{Phase: spoolPhases[status.Phase], Stored: l.base != nil, Lagging: status.Lagging, Known: l.known}
}

// certified returns the last ordinal that the spool knows of, or 0. The caller holds the lock.
func (s *Service) certified() uint64 {
	if s.long.spool == nil {
		return 0
	}
	return s.long.spool.Status().Known
}

// steerSpool starts or ends the spool, and raises the warning of a transfer that cannot win against the load. Catching
// up, or writing a checkpoint, clears that.
func (s *Service) steerSpool(t *recovery.Transfer, f *recovery.Transfers) {
	slow := ""
	switch t.Delay {
	case recovery.ShortHistory:
		slow = "the other replicas discard their history before this replica has caught up from a checkpoint; " +
			"raise queues.history_bytes on them, and limits.history"
	case recovery.SlowReplay:
		slow = "the application executes the missed updates more slowly than new ones arrive; lower the load until " +
			"the replica has caught up, or make the application faster"
	}
	switch spool := s.spool(); t.Spool {
	case recovery.StartSpool:
		s.setSpool(reader.NewSpool(s.spoolOptions(), s.long.head), false)
		s.Replanned()
	case recovery.DropSpool, recovery.FinishSpool:
		why := spool.Status().Err
		s.setSpool(nil, false)
		spool.Discard()
		s.Replanned()
		if errors.Is(why, reader.ErrTooSlow) {
			slow = why.Error() + "; " + reader.SlowTransferRemedy
		} else if why != nil && s.ctx.Err() == nil {
			s.o.Log.Warn("cannot use the updates that arrived during the transfer; it may have to be repeated", "why", why)
		}
	}
	if t.Spool == recovery.FinishSpool && f.Spool.Phase == recovery.SpoolRunning {
		s.o.Troubles.End(health.TransferTooSlow)
	} else if slow != "" && f.Spool.Phase != recovery.NoSpool {
		s.o.Troubles.Begin(health.TransferTooSlow, "the state transfer cannot keep up with the load: "+slow)
	}
}

// SpoolBase implements delivery.Checkpoints. The base may be of an earlier epoch.
func (s *Service) SpoolBase() (*delivery.Checkpoint, error) {
	s.mu.Lock()
	base := s.long.last
	s.mu.Unlock()
	return Lease(s.store, base.Digest)
}

// Spooled implements delivery.Checkpoints.
func (s *Service) Spooled(after uint64) ([]app.Record, error) {
	spool := s.spool()
	if spool == nil {
		return nil, errNoSpool
	}
	batch, _, err := spool.Read(s.ctx, after)
	return batch, err
}

// Match implements delivery.Checkpoints.
func (s *Service) Match(t transfer.Target, taken app.Snapshot) (err error) {
	defer func() { err = errors.Join(err, delivery.Guarded(func() error { taken.Release(); return nil })) }()
	m, _, ok := s.agent.Head()
	if !ok || m.Digest() != t.Digest {
		return errors.New("the transfer of the newest checkpoint has ended")
	}
	to := &supplier{ctx: s.ctx, agent: s.agent, target: t, next: m.HeadBlocks(), block: make([]byte, 0, m.BlockSize)}
	_, err = taken.WriteTo(to)
	if err == nil {
		err = to.flush()
	}
	if errors.Is(to.err, transfer.ErrDiffers) || err == nil && to.next != m.Count() {
		return transfer.ErrDiffers
	}
	return err
}

// supplier cuts a snapshot into the blocks of a transfer.
type supplier struct {
	ctx    context.Context
	agent  *transfer.Agent
	target transfer.Target
	next   int    // number of block
	block  []byte // its capacity is the block size
	err    error
}

var _ io.Writer = (*supplier)(nil)

// Write implements io.Writer.
func (s *supplier) Write(b []byte) (written int, err error) {
	for len(b) > 0 && s.err == nil {
		n := min(len(b), cap(s.block)-len(s.block))
		s.block, b, written = append(s.block, b[:n]...), b[n:], written+n
		if len(s.block) == cap(s.block) {
			_ = s.flush() // it sets s.err
		}
	}
	return written, s.err
}

// flush supplies the block, unless it is empty.
func (s *supplier) flush() error {
	if s.err == nil {
		s.err = s.ctx.Err()
	}
	if s.err == nil && len(s.block) > 0 {
		s.err = s.agent.Supply(s.target, s.next, s.block)
		s.next, s.block = s.next+1, s.block[:0]
	}
	return s.err
}
