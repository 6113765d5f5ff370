package operator

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestEndedConnectionsAreBounded: a flood of keys evicts ended connections, but no open one, and leaves nothing behind.
func TestEndedConnectionsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c connections[int]
		c.add([32]byte{}, queryRules, oldClientTime)
		for i := range 2 * maxEnded {
			c.add([32]byte{byte(i), byte(i >> 8)}, queryRules, oldClientTime)()
		}
		if len(c.count) != maxEnded+1 || len(c.ended) != maxEnded {
			t.Errorf("%d keys and %d ended connections, want %d and %d", len(c.count), len(c.ended), maxEnded+1, maxEnded)
		}
		<-time.After(oldClientTime)
		if !c.has([32]byte{}, queryRules) || len(c.count) != 1 {
			t.Errorf("%d keys remain, want only that of the open connection", len(c.count))
		}
	})
}
