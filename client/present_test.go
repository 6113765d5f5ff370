package client

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/claim"
	"github.com/primebft/prime/internal/sim/vtime"
)

func TestPresentDoesNotDependOnTheFirstReports(t *testing.T) {
	for name, test := range map[string]struct {
		offsets  []time.Duration // of the replicas' times from the local clock
		want     time.Duration
		reliable bool
	}{
		"skewed replica":    {[]time.Duration{0, -time.Second}, 0, true},
		"false early time":  {[]time.Duration{0, -time.Hour}, -time.Hour, false},
		"outvoted":          {[]time.Duration{0, -time.Hour, 0}, 0, true},
		"wrong local clock": {[]time.Duration{0, -time.Hour, -time.Hour}, -time.Hour, true},
	} {
		vtime.Run(t, name, func(t *testing.T) {
			c := unconnected(t, 1)
			c.clock = time.Now
			for i, offset := range test.offsets {
				c.links[i].report.Time, c.links[i].report.at = uint64(time.Now().Add(offset).UnixMicro()), time.Now()
			}
			now, reliable := c.present()
			if got := time.Until(time.UnixMicro(int64(now))); got != test.want || reliable != test.reliable {
				t.Errorf("offset %v, reliable %v; want %v, %v", got, reliable, test.want, test.reliable)
			}
		})
	}
}

func TestLostClaimsRiseWithinTheGracePeriod(t *testing.T) {
	const now, grace = uint64(1e15), 2 * recent
	b := blocks{newest: claim.First(now + recent - 1)}
	for i := range 1000 {
		if first := b.choose(now, i%8); first <= b.newest || first+claim.Block+maxSkew > now+grace {
			t.Fatalf("after %d losses, the block is %d µs ahead", i%8, first-now)
		}
	}
}
