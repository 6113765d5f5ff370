package checkpoints

import (
	"errors"
	"fmt"

	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/wal"
)

// Usable implements host.Log.Usable.
func (s *Service) Usable(ordinal uint64) bool { return s.Has(ordinal) && s.history == nil }

// CheckLog completes host.Shared.OpenLog, whose error it takes, for a log that is to be replayed. The checkpoints from
// which a log continues are part of it: if they are missing or damaged, the result is host.ErrNoLog, and the replica
// recovers as from a lost log. A file that cannot be read has failed Open instead.
func (s *Service) CheckLog(l host.Local, past host.Past, opened error) error {
	lost := errors.Is(opened, wal.ErrNoStart) && s.history == nil
	if opened == nil {
		missing, err := s.o.Shared.MissingCheckpoint(l, past, func(o uint64) bool { return s.Has(o) || s.canRefetch(o) })
		lost = missing != 0 && err == nil // the replay itself reports a log that it cannot read
	}
	if !lost {
		return opened
	}
	return fmt.Errorf("%w that can be used: the checkpoint from which it starts is damaged or missing from the "+
		"directory %q; restore it, or replace the replica", host.ErrNoLog, Directory)
}
