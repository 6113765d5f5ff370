package replica

import (
	"slices"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/rpc/reader"
)

// TestOnlyCountsConfirmNewDirectory: an answer confirms that r2 is new only if it has a count of zero for this epoch.
func TestOnlyCountsConfirmNewDirectory(t *testing.T) {
	var cfg config.Config
	cfg.Node.ID, cfg.Cluster.Epoch, cfg.Cluster.Replicas = 2, 2, make([]config.Replica, 4)
	others, all := []uint64{3, 0, 3, 3}, []uint64{3, 1, 3, 3}
	for name, c := range map[string]struct {
		report membership.Report
		want   bool
	}{
		"has not heard it":           {membership.Report{Epoch: 2, Heard: others}, true},
		"asks, and has not heard it": {membership.Report{Epoch: 2, Recalls: others}, true},
		"has heard it":               {membership.Report{Epoch: 2, Heard: all}, false},
		"asks, and has heard it":     {membership.Report{Epoch: 2, Recalls: all}, false},
		"replays its log":            {membership.Report{Epoch: 2}, false},
		"too few counts":             {membership.Report{Epoch: 2, Heard: others[:1]}, false},
		"earlier epoch":              {membership.Report{Epoch: 1, Heard: others}, false},
		"later epoch":                {membership.Report{Epoch: 3, Heard: others}, false},
	} {
		if got := confirmsNew(cfg, &c.report); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}

// TestPendingDialHasNotFailed: slow handshakes do not make a barrier fail.
func TestPendingDialHasNotFailed(t *testing.T) {
	got := failedLinks([]string{"", reader.Dialing, "connection refused", reader.Dialing})
	if want := []string{"r3: connection refused"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
