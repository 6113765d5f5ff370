package host

import (
	"fmt"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/storage"
)

// NewHost returns a host whose core has seen nothing. It is the only constructor of a host, for the daemon and for the
// simulator. If the replica has a log, OpenLog must have been called.
func (s *Shared) NewHost(l Local) (*Host, error) {
	if !s.group.Has(l.Self) {
		return nil, fmt.Errorf("%s is not a replica of this cluster", l.Self)
	}
	return assemble(assembly{
		Rules: s.rules, Core: s.CoreConfig(l), Header: s.Header(l.Self), Silent: s.silent, Requesters: s.requesters,
		Next: &inheritance{s.ballot, l.Changes, s.epoch}, Log: l.Log, Ending: l.Ending, Began: l.Began,
	})
}

// NewCore returns a core without a host, which executes by the same rules. Attacks and experiments use it.
func (s *Shared) NewCore(l Local) (rules.Core, error) {
	h, err := s.NewHost(l)
	if err != nil {
		return nil, err
	}
	return h.core, nil
}

// CoreConfig returns the configuration of a replica's core. A core that replays a log starts with the values that the
// log recorded; Host.Resume then gives it the current timing.
func (s *Shared) CoreConfig(l Local) core.Config {
	c := core.Config{
		Self: l.Self, Group: s.group, Epoch: s.cluster.Epoch, Incarnations: s.incarnations, Rules: s.rules.Number,
		Limits: s.limits, Timing: l.Timing, Pacing: l.Pacing, Wall: l.Wall, Seed: l.Seed, Check: l.Check,
	}
	c.Limits.EagerBytes, c.Limits.PendingBytes, c.Limits.HistoryBytes = l.EagerBytes, l.PendingBytes, l.HistoryBytes
	if l.Log != nil && l.Log.Start.Behaviour != 0 {
		b := &l.Log.Start.Began
		c.Wall, c.Seed, c.Limits, c.Timing = b.Wall, b.Seed, b.Limits, b.Timing
		// An earlier release may have recorded a history that is too short for peers to catch up from. A log of decisions
		// replays alike with a longer one. A log that the core has to decide again might not.
		if r := l.Log.Start.Rules; r != nil && r.Facts && c.Limits.HistoryBytes > 0 {
			c.Limits.HistoryBytes = max(c.Limits.HistoryBytes, min(l.HistoryBytes, config.MinHistoryBytes))
		}
	}
	return c
}

// logError is a reason why a log cannot be used. It is a constant because this package has no variables.
type logError string

// Error implements error.
func (e logError) Error() string { return string(e) }

// ErrNoLog says that a replica has run before, and that its log is empty or missing.
const ErrNoLog logError = "no write-ahead log"

// OpenLog finds where the replica starts in its log, and stores that in l.Log.Start. replay reports whether the log was
// begun earlier, in which case the caller must call Host.Restore. An empty log gets its first record, unless used says
// that the replica has run in this epoch before: then the error is ErrNoLog.
func (s *Shared) OpenLog(log storage.Log, l Local, used bool) (replay bool, err error) {
	whole := l.Log.ReplayWhole && log.Extent().First == 1
	usable := func(ordinal uint64) bool { return !whole && l.Log.Usable(ordinal) }
	if l.Log.Start, replay, err = wal.Find(s.rules, log, usable); err != nil || replay {
		return replay, err
	}
	if used {
		return false, ErrNoLog
	}
	c := s.CoreConfig(l)
	began := wal.Began{Behaviour: s.rules.Behaviour, Wall: c.Wall, Seed: c.Seed, Limits: c.Limits, Timing: c.Timing}
	if err := log.Commit([]storage.Record{began.Record()}); err != nil {
		return false, fmt.Errorf("cannot initialize the write-ahead log: %w", err)
	}
	l.Log.Start.Began = began
	return false, nil
}

// MissingCheckpoint returns the ordinal of the last checkpoint that a replay would install, if that is not available;
// otherwise 0. OpenLog must have been called.
func (s *Shared) MissingCheckpoint(l Local, past Past, available func(ordinal uint64) bool) (uint64, error) {
	given, err := wal.Restored(past.Log, past.Start.From, past.Limits)
	if err != nil || !slices.ContainsFunc(given, func(o uint64) bool { return o > past.Start.Ordinal && !available(o) }) {
		return 0, err
	}
	// The core ignores a checkpoint that arrives too late. Only a replay shows which ones it has installed.
	h, err := s.NewHost(l)
	if err == nil {
		_, err = h.Restore(&past, func(*wal.Entry, *effect.Output) error { return nil })
	}
	if err != nil || available(h.journal.images.jumped) {
		return 0, err
	}
	return h.journal.images.jumped, nil
}
