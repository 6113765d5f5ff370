package clients

import (
	"errors"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/primetest"
)

// TestResumeAfterTheLimitWasLowered checks that an executed update is never reported as refused.
func TestResumeAfterTheLimitWasLowered(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, "to 8 KiB", func(t *testing.T, c *cluster) {
		conn, payload := c.dial(2, 0).Conn(), make([]byte, 16<<10)
		first, err := conn.Submit(t.Context(), payload)
		c.must(err)
		own, err := c.Replica(1).Submit(t.Context(), payload)
		c.must(err)
		c.Reconfigure(config.Edits{Settings: []string{"limits.update_bytes=8192"}})
		<-time.After(2 * time.Second) // the client learns the new limit
		if again, err := conn.Resume(t.Context(), first.Seq, payload); err != nil || again.Ordinal != first.Ordinal {
			t.Errorf("while the result is stored: %+v, %v", again, err)
		}
		// A faulty replica and one without state could also say this of an executed update.
		_, err = conn.Resume(t.Context(), first.Seq-2, payload)
		if !errors.Is(err, client.ErrOversized) || !errors.Is(err, client.ErrOutcomeUnknown) {
			t.Errorf("an update that was not executed: %v", err)
		}
		for _, id := range c.IDs() {
			c.Restart(id)
			c.WaitConverged()
		}
		if _, err := conn.Resume(t.Context(), first.Seq, payload); !errors.Is(err, client.ErrResultLost) {
			t.Errorf("without the result: %v", err)
		}
		if _, err := c.Replica(1).Resume(t.Context(), own.Seq, payload); !errors.Is(err, client.ErrOutcomeUnknown) {
			t.Errorf("a replica's own update, without the result: %v", err)
		}
	}, primetest.WithReplicasSubmit())
}
