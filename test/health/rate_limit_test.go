package health_test

import (
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/primetest"
)

// After a large request, the next update waits for limits.origin_rate although no request is in flight. The replica
// must not conclude that its data directory was rolled back, or that the cluster is stalled.
func TestRateLimitExcludesNoReplica(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := primetest.New(t, func(int, string) (app.Func, error) {
			return func(app.Record) []byte { return nil }, nil
		}, primetest.WithConfig(func(c *config.Cluster, _ *config.Node) {
			c.Limits.OriginRate, c.Limits.UpdateBytes, c.Limits.RequestBytes = 16<<10, 320<<10, 512<<10
		}))
		leader, conn, began := c.Replica(1), clientAt(t, c, 1), time.Now()
		_, err := conn.Submit(t.Context(), make([]byte, 320<<10))
		if err != nil {
			t.Fatal(err)
		}
		small, err := conn.SubmitAsync(t.Context(), []byte("small"))
		if err != nil {
			t.Fatal(err)
		}
		<-time.After(18 * time.Second)
		if h := leader.Status().Health; h.Condition != "ok" {
			t.Errorf("%+v, want ok", h)
		}
		if _, err := small.Result(); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took < 19*time.Second {
			t.Errorf("the rate limit delayed the update by only %v", took)
		}
	})
}
