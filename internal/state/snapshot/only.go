package snapshot

import (
	"errors"
	"slices"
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
