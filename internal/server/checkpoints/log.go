package checkpoints

import (
	"errors"
	"fmt"

	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/wal"
)

// leastCeiling is enough for the images of a core with the default limits; see host.Log.Ceiling.
const leastCeiling = 4 << 30

// LogOptions returns the settings by which the write-ahead log is truncated. OpenHistory must have been called.
func (s *Service) LogOptions() *host.Log {
	l := &host.Log{MaxBytes: int64(s.o.Config.Node.Storage.MaxBytes), Usable: s.Has}
	if l.Ceiling = max(l.MaxBytes, leastCeiling); s.history == nil {
		return l
	}
	l.Usable = func(ordinal uint64) bool { return s.Has(ordinal) && s.history.Covers(ordinal) }
	// A replay of the whole log rewrites the history, which an earlier release may not have kept; see CheckLog.
	l.ReplayWhole = true
	return l
}

// CheckLog completes host.Shared.OpenLog, whose error it takes, for a log that is to be replayed. The checkpoints from
// which a log continues are part of it: if they are missing or damaged, the result is host.ErrNoLog, and the replica
// recovers as from a lost log. A file that cannot be read has failed Open instead.
func (s *Service) CheckLog(l host.Local, past host.Past, opened error) error {
	lost := errors.Is(opened, wal.ErrNoStart)
	if opened == nil {
		missing, err := s.o.Shared.MissingCheckpoint(l, past, func(o uint64) bool { return s.Has(o) || s.canRefetch(o) })
		lost = missing != 0 && err == nil // the replay itself reports a log that it cannot read
	}
	switch {
	case opened == nil && !lost && s.history != nil && past.Start.Ordinal == 0:
		// A checkpoint of an earlier release does not show that the history before it was ever synced.
		s.history.Reset()
		return nil
	case !lost:
		return opened
	case s.history != nil && !s.history.Existed():
		return fmt.Errorf("the write-ahead log is truncated, and %s has no records for an application without snapshots; "+
			"run the application that ran here last, restore the file, or run prime recover", s.historyPath())
	case s.history != nil:
		return fmt.Errorf("%w that can be used: %s or the checkpoint in the directory %q from which it starts is damaged "+
			"or missing; restore it, or replace the replica", host.ErrNoLog, s.historyPath(), Directory)
	}
	return fmt.Errorf("%w that can be used: the checkpoint from which it starts is damaged or missing from the "+
		"directory %q; restore it, or replace the replica", host.ErrNoLog, Directory)
}
