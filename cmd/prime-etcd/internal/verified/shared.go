package verified

import (
	"context"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
)

// Tokens returns the token uses that frontends have reported.
func (s *Store) Tokens() *store.Tokens { return s.store.Tokens() }

// Frontends returns the frontends that have announced themselves recently.
func (s *Store) Frontends() []store.Frontend { return s.store.Frontends() }

// Share orders a request from store.ExtendTokens, store.Announce or store.Withdraw. These have deadlines, so they use
// the queue of leases: neither a backlog of writes nor a Byzantine replica can delay them.
func (s *Store) Share(ctx context.Context, request store.Request) error {
	_, err := s.execute(ctx, request, forLeases)
	return err
}
