package health_test

import (
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/primetest"
)

// After a large request, the next update waits for limits.origin_rate although no request is in flight. The replica
// must not conclude that its data directory was rolled back.
func TestRateLimitExcludesNoReplica(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := primetest.New(t, func(int, string) (app.Func, error) {
			return func(app.Record) []byte { return nil }, nil
		}, primetest.WithConfig(func(c *config.Cluster, _ *config.Node) {
			c.Limits.OriginRate, c.Limits.UpdateBytes = 16<<10, 128<<10
		}))
		began := time.Now()
		for i, size := range []int{128 << 10, 1, 1} {
			_, err := c.Replica(2).Submit(t.Context(), make([]byte, size))
			if err != nil {
				t.Fatalf("update %d: %v", i+1, err)
			}
		}
		if took := time.Since(began); took < 7*time.Second {
			t.Errorf("the rate limit delayed the updates by only %v", took)
		}
	})
}
