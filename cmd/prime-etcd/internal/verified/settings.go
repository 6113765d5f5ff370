package verified

import (
	"context"
	"time"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
)

// SetLimits changes the cluster's limits of requests. A zero field leaves its limit unchanged.
func (s *Store) SetLimits(ctx context.Context, user string, l store.Limits) error {
	_, err := s.execute(ctx, store.SetLimits(user, l), ordinary)
	return err
}

// WarnAfter makes the copy log requests whose execution takes longer than d.
func (s *Store) WarnAfter(d time.Duration) { s.store.WarnAfter(d) }
