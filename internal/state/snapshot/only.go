package snapshot

import (
	"errors"

	"github.com/primebft/prime/internal/proto/wire"
)

// Only removes all checkpoints except that of one ordinal, all interrupted transfers and all unused blocks. It is for a
// store that may have files of a history that the cluster has discarded.
func (s *Store) Only(ordinal uint64) error {
	s.mu.Lock()
	err := s.removeIncomplete(func(c *Checkpoint) bool { return c.manifest.Ordinal != ordinal })
	s.mu.Unlock()
	return errors.Join(err, s.Undo(ordinal), s.Prune(ordinal), s.deleteUnused())
}

// Retire removes the checkpoint with a digest, unless it is stable or missing. The next one may share its blocks.
func (s *Store) Retire(digest wire.Digest) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.forget(func(c *Checkpoint) bool { return c.digest == digest && c.manifest.Ordinal > s.stable })
}
