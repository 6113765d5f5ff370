package gateway_test

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
)

func TestPatienceFollowsTheRoundTrip(t *testing.T) {
	const ms = time.Millisecond
	for _, x := range []struct{ setting, roundTrip, want time.Duration }{
		{0, 0, 500 * ms}, {0, 100 * ms, 500 * ms}, {0, 300 * ms, 1500 * ms}, {500 * ms, 300 * ms, 500 * ms},
	} {
		vtime.Test(t, func(t *testing.T) {
			c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) {
				cfg.Patience, cfg.RoundTrip = x.setting, func() time.Duration { return x.roundTrip }
			})
			c.Replicas[0].OnSubmit = func(wire.Update) error { return gateway.ErrOverloaded }
			a := enter(t, c, "alice", false)
			began := time.Now()
			a.submit(1, "x")
			a.refused()
			if took := time.Since(began); took.Truncate(100*ms) != x.want {
				t.Errorf("%v: refused after %v", x, took)
			}
		})
	}
}
