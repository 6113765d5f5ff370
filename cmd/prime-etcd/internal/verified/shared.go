package verified

import (
	"context"
	"slices"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
)

// Tokens returns the token uses that frontends have reported.
func (s *Store) Tokens() *store.Tokens { return s.store.Tokens() }

// Frontends returns the frontends that have announced themselves.
func (s *Store) Frontends() []store.Frontend { return s.store.Frontends() }

// Share orders a request from store.ExtendTokens or store.Announce. These can have deadlines, so they use
// the queue of leases: neither a backlog of writes nor a Byzantine replica can delay them.
func (s *Store) Share(ctx context.Context, request store.Request) error {
	_, err := s.execute(ctx, request, forLeases)
	return err
}

// Admits reports whether a frontend's key is authorized. It changes before the copy executes a record of a new epoch.
func (s *Store) Admits(key [32]byte) bool { return slices.Contains(*s.admitted.Load(), key) }

// RightsChanged is as for store.Store. A new configuration closes the channel too, since it may revoke a frontend.
func (s *Store) RightsChanged() <-chan struct{} { return s.store.RightsChanged() }

// MayWrite reports whether the newest known configuration admits the frontend's own key.
func (s *Store) MayWrite() bool { return s.Admits(s.sender.key) }
