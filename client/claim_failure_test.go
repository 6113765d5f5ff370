package client

import (
	"errors"
	"testing"
	"testing/synctest"
)

// The client claims its next block in the background, while it still has numbers.
func TestFailedClaimSparesCallsThatWaitForTheBuffer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := unconnected(t, 8, func(cfg *Config) { cfg.UpdateBytes, cfg.BufferBytes = 10, 10 })
		first, waiting := <-startCall(t, c, 10), startCall(t, c, 10)
		c.mu.Lock()
		c.claimFailure = errors.New("the claim has failed")
		c.wake()
		c.mu.Unlock()
		synctest.Wait()
		succeed(c, first)
		if <-waiting == nil {
			t.Error("the call has failed, although the client has a number for it")
		}
	})
}
