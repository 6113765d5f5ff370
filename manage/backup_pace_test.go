package manage_test

import (
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

// The checkpoint that ends an epoch delays a requested one by one pause, not by two.
func TestCheckpointAfterReconfiguration(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		key := newKey()
		l, replicas := running(t, 1, 1, key)
		c, edits := manage.Cluster{Dir: l.Dir}, config.Edits{Settings: []string{"limits.sessions=20000"}}
		must(c.Reconfigure(t.Context(), manage.Change{Edits: edits}, key))
		wantState(t, replicas[0], "b", "ab")
		begun := time.Now()
		must(c.Checkpoint(t.Context(), nil))
		if took := time.Since(begun); took > core.RequestPause+2*time.Second {
			t.Errorf("the checkpoint took %v of virtual time", took)
		}
	})
}
