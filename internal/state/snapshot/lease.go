package snapshot

import "github.com/primebft/prime/internal/proto/wire"

// A leased checkpoint stays in its store, whatever the retention rules say. Only Undo, damage, another checkpoint of its
// ordinal and Close remove it; reading it then fails with ErrGone.

// Lease returns the checkpoint with a digest, which the caller must Release; nil if there is none. It never waits.
func (s *Store) Lease(digest wire.Digest) *Checkpoint {
	s.index.Lock()
	defer s.index.Unlock()
	for _, c := range s.kept {
		if c.digest == digest {
			c.Retain()
			return c
		}
	}
	return nil
}

// Retain adds a lease to a checkpoint that has one.
func (c *Checkpoint) Retain() { c.leases.Add(1) }

// Release ends a lease. The next Keep or Begin may then remove the checkpoint.
func (c *Checkpoint) Release() { c.leases.Add(-1) }

// SetOwner changes the owner of the files that are written from now on. No write may be in progress.
func (s *Store) SetOwner(owner [32]byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.o.Owner = owner
}
