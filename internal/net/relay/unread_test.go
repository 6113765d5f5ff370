package relay

import (
	"bytes"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

func TestUnreadLinkKeepsOneStatusPerNode(t *testing.T) {
	t.Parallel()
	r, _, _ := two(t, 1)
	now := clock.Instant(time.Second)
	r.Measure(now, 2, time.Second, 0, 0) // the report of a slow link is repeated
	for range 5 {
		now = now.Add(time.Minute)
		r.Tick(now)
	}
	if queued := r.links[0].say; len(queued) != 1 || !bytes.Equal(queued[0], r.state.Held()[0]) {
		t.Errorf("%d statuses are queued, want only the newest", len(queued))
	}
}
