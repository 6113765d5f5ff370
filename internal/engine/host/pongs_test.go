package host

import (
	"testing"

	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/storage/memory"
)

// TestPatience: a PONG waits as long as the longest promise had to wait for the disk. Time in which the replica itself
// stood still in the middle of a commit is none of the disk's.
func TestPatience(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		what  string
		awake bool // the host is called in time while the commit is under way
		least clock.Instant
		most  clock.Instant
	}{
		{"the disk is slow", true, 3000 * ms, 3000 * ms},
		{"the machine stands still", false, 0, 1000 * ms}, // it had asked to be woken after a second at the latest
	} {
		h, log := newHost(t, rules.Newest, 0), memory.New(0)
		submit(h, ms, 1)
		w := h.Flush(ms).Write
		for c.awake && h.Deadline() < 3001*ms {
			now := h.Deadline()
			h.Wake(now)
			h.Flush(now)
		}
		carry(t, log, w)
		h.Written(3001*ms, log.Extent(), nil)
		h.Flush(3001 * ms)
		if got := clock.Instant(h.Patience()); got < c.least || got > c.most {
			t.Errorf("%s for three seconds: a PONG waits %v", c.what, h.Patience())
		}
	}
}
