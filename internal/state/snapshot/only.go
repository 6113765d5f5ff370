package snapshot

import (
	"errors"
	"slices"

	"github.com/primebft/prime/internal/proto/wire"
)

// Only removes all checkpoints except that of one ordinal, and all interrupted transfers. It is for a store that may
// have files of a history that the cluster has discarded.
func (s *Store) Only(ordinal uint64) error {
	failed := errors.Join(s.Undo(ordinal), s.Keep(ordinal))
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range slices.Clone(s.partial) {
		if !p.active {
			failed = errors.Join(failed, s.discard(p))
		}
	}
	return failed
}

// Retire removes the checkpoint with a digest, unless it is stable or missing. The next one may reuse its file.
func (s *Store) Retire(digest wire.Digest) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.kept {
		if c.digest == digest && c.manifest.Ordinal > s.stable {
			return s.retire(c)
		}
	}
	return nil
}
