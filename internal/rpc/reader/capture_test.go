package reader

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestSlowSnapshotsDelayDeliveryLittle checks the limits of the wait for a snapshot that is still being written.
func TestSlowSnapshotsDelayDeliveryLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, begun, total := comparer{}, time.Now(), time.Duration(0)
		for i := range 100 {
			c.latest = &hashed{taken: time.Now(), written: make(chan struct{})}
			released := c.awaitWriter()
			waited := time.Since(c.latest.taken)
			if total += waited; released || waited > writerPatience || i == 0 && waited != writerPatience {
				t.Fatalf("snapshot %d: released = %v after %v", i, released, waited)
			}
			<-time.After(time.Second)
		}
		if all := time.Since(begun); total > writerPatience+all/writerShare {
			t.Errorf("delivery waited for %v of %v", total, all)
		}
	})
}
