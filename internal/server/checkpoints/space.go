package checkpoints

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/figures"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/health"
)

const (
	// readerReserve is the free space, beyond one checkpoint, without which readers pin nothing.
	readerReserve = 256 << 20
	// freedBytes is how much space must have been freed before a checkpoint that did not fit is expected to.
	freedBytes = 16 << 20
	// lowSpace is the free space below which the store keeps no unused blocks. Below half of it, peers pin nothing.
	lowSpace = 64 << 20

	// A checkpoint is wasteful if it writes wastefulFactor times as much as the log has since the previous one, at an
	// average of more than wastefulRate bytes per second. The warning needs wastefulCount in a row.
	wastefulFactor = 10
	wastefulRate   = 1 << 20
	wastefulCount  = 3
)

// space is what a replica has learned about its disk from its checkpoints.
type space struct {
	mu       sync.Mutex
	full     bool   // the last checkpoint did not fit into the store
	freeThen uint64 // bytes that were free after that
	lacking  error  // the last result of checkDisk

	logged, loggedThen uint64    // bytes appended to the log, now and at the last checkpoint
	written            time.Time // when that was written
	wasteful           int       // checkpoints in a row
}

// free returns the free bytes of the disk, and false if they are not known.
func (s *Service) free() (uint64, bool) {
	if !s.durable() {
		return 0, false
	}
	d, err := fsutil.DiskOf(s.o.Config.Dir)
	return d.Free, err == nil
}

func (s *Service) full() bool {
	s.space.mu.Lock()
	defer s.space.mu.Unlock()
	return s.space.full
}

// Reclaim deletes the unused blocks in a data directory, which the caller has locked and in which no replica runs.
func Reclaim(dir string, log *slog.Logger) {
	err := snapshot.Reclaim(filepath.Join(dir, Directory), func(what string) { log.Warn("checkpoints: " + what) })
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("cannot remove unused checkpoint blocks", "error", err)
	}
}

// ReclaimIfLow is Reclaim if the disk is nearly full.
func ReclaimIfLow(dir string, log *slog.Logger) {
	if d, err := fsutil.DiskOf(dir); err == nil && d.Free < lowSpace {
		Reclaim(dir, log)
	}
}

// runSweeper deletes obsolete blocks. That can take seconds, so neither a checkpoint nor an epoch's end waits for it.
func (s *Service) runSweeper() {
	for {
		if err := s.store.Sweep(s.ctx); err != nil {
			s.o.Log.Warn("cannot remove the blocks of an old checkpoint", "why", err)
		}
		select {
		case <-s.sweeping:
		case <-s.ctx.Done():
			return
		}
	}
}

// relieve frees the space that the store uses only to save work, for this replica or for those that fetch from it.
func (s *Service) relieve(free uint64) {
	if free < lowSpace {
		if err := s.store.DiscardUnused(); err != nil {
			s.o.Log.Warn("cannot remove an interrupted transfer", "why", err)
		}
		chans.Wake(s.sweeping)
	}
	if s.mayUnpin(free) {
		chans.Wake(s.pruning)
	}
}

// mayUnpin reports whether space is short, and the store has an old checkpoint whose pins may have ended.
func (s *Service) mayUnpin(free uint64) bool {
	all := s.store.List()
	return free < s.store.Unshared()+readerReserve && len(all) > 0 && all[0].Ordinal < s.Newest().Ordinal
}

// noteRoom records whether a checkpoint that was written or fetched fitted into the store, and the size of the newest.
func (s *Service) noteRoom(err error) {
	chans.Wake(s.sweeping)
	if err != nil && !errors.Is(err, snapshot.ErrFull) {
		return
	}
	if all := s.store.List(); len(all) > 0 {
		s.mu.Lock()
		s.stats.Bytes = all[len(all)-1].TotalBytes
		s.mu.Unlock()
	}
	free, _ := s.free()
	s.space.mu.Lock()
	defer s.space.mu.Unlock()
	s.space.full, s.space.freeThen = err != nil, free
}

// CheckRoom returns an error if the next checkpoint will not fit on the disk, or in the memory of an ephemeral replica.
// It also frees space if the disk is nearly full, and may wait for the disk.
func (s *Service) CheckRoom() error {
	if s.durable() {
		return s.checkDisk()
	}
	if stats, _ := s.Stats(); !s.full() && stats.Bytes <= EphemeralBytes/2 {
		return nil
	}
	return fmt.Errorf("r%d cannot keep checkpoints: it is ephemeral, and they do not fit in its %d MiB of memory, so it "+
		"can neither catch up from one nor enter the next epoch; make it durable", s.o.Config.Node.ID, EphemeralBytes>>20)
}

// checkDisk expects as many new blocks as the last checkpoint had. A failed write also reveals a quota, or a state that
// has grown.
func (s *Service) checkDisk() error {
	_, transfer := s.Stats()
	busy := !s.WritingSince().IsZero() || transfer.Active() // its blocks have taken space already
	free, known := s.free()
	needed := s.store.Needed()
	if known {
		s.relieve(free)
	}
	busy = busy || !s.WritingSince().IsZero()
	s.space.mu.Lock()
	defer s.space.mu.Unlock()
	switch id, p := s.o.Config.Node.ID, &s.space; {
	case busy && !p.full:
	case known && free < needed:
		p.lacking = fmt.Errorf("r%d has no disk space for its next checkpoint: that needs %s, and %s are free; free up "+
			"space", id, figures.Bytes(int(needed)), figures.Bytes(int(free)))
	case p.full && known && free < p.freeThen+freedBytes:
		p.lacking = fmt.Errorf("r%d had no disk space for its last checkpoint, although %s are free; free up space, or "+
			"raise its quota and request a checkpoint with prime backup", id, figures.Bytes(int(free)))
	default:
		p.lacking = nil
	}
	return s.space.lacking
}

// served returns the checkpoints that others are fetching, as far as there is space for them.
func (s *Service) served() []uint64 {
	free, known := s.free()
	if s.full() || known && free < lowSpace/2 {
		return nil
	}
	return s.o.Storage.Pins.Ordinals(time.Now(), !known || free >= s.store.Unshared()+readerReserve)
}

// Logged counts bytes that were appended to the write-ahead log.
func (s *Service) Logged(bytes int) {
	s.space.mu.Lock()
	defer s.space.mu.Unlock()
	s.space.logged += uint64(bytes)
}

// noteWritten warns if the checkpoints write far more than the log.
func (s *Service) noteWritten(bytes uint64) {
	p, now := &s.space, time.Now()
	p.mu.Lock()
	logged, rate := p.logged-p.loggedThen, float64(bytes)/max(now.Sub(p.written).Seconds(), 1e-3)
	first := p.written.IsZero()
	if p.wasteful++; !s.durable() || bytes < wastefulFactor*logged || rate < wastefulRate {
		p.wasteful = 0
	}
	p.loggedThen, p.written = p.logged, now
	wasteful := p.wasteful
	p.mu.Unlock()
	if wasteful == 0 && !first {
		s.o.Troubles.End(health.CheckpointWrites)
	} else if wasteful >= wastefulCount {
		s.o.Troubles.Begin(health.CheckpointWrites, fmt.Sprintf("the last checkpoint wrote %s for %s of log, which is %s "+
			"a day; write the snapshot in pages (app.Page) and change few of them, or set limits.checkpoint_ordinals = "+
			"16000, limits.history = 65536 and queues.history_bytes = \"256MiB\"",
			figures.Bytes(int(bytes)), figures.Bytes(int(logged)),
			figures.Bytes(int(rate*24*3600))))
	}
}
