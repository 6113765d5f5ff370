package rejuvenate

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/sys/chans"
)

func TestTimeoutFollowsTheNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var timeout Timeout
		for i, ms := range []struct{ takes, want time.Duration }{
			{800, 5000}, {800, 1600}, {1, 1600}, {9000, 500}, {9000, 1000}, {9000, 2000}, {9000, 4000}, {1, 5000},
		} {
			_, _ = timeout.Look(func(got time.Duration) (Cluster, error) {
				if got != ms.want*time.Millisecond {
					t.Errorf("check %d has %v, want %d ms", i, got, ms.want)
				}
				ctx, cancel := context.WithTimeout(t.Context(), got)
				defer cancel()
				return Cluster{}, chans.Sleep(ctx, ms.takes*time.Millisecond)
			})
		}
	})
}
