package verified

import (
	"context"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
)

// SetLimits changes the cluster's limits of requests. A zero field leaves its limit unchanged.
func (s *Store) SetLimits(ctx context.Context, user string, l store.Limits) error {
	_, err := s.execute(ctx, store.SetLimits(user, l), ordinary)
	return err
}
