package core

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
)

func TestFixedTimeRaisesTheBurstUpToALimit(t *testing.T) {
	t.Parallel()
	r := &Replica{cfg: Config{Group: group.MustNew(1, 0)}}
	for perCall, want := range map[time.Duration]int{0: 1000, time.Second: 5000, time.Minute: 9000} {
		if got := r.share(clock.Load{PerUpdate: time.Millisecond, PerCall: perCall}, 8).Burst; got != want {
			t.Errorf("with %v for each call, the burst is %d, want %d", perCall, got, want)
		}
	}
}
