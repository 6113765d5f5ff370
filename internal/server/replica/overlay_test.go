package replica

import (
	"testing"

	"github.com/primebft/prime/config"
)

// TestOverlayIDBindsEpochAndConfiguration: the value that tags on the overlay bind changes with the cluster, the epoch
// and the configuration. It does not change with an address, which replicas may update one at a time.
func TestOverlayIDBindsEpochAndConfiguration(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change  func(*config.Cluster)
		differs bool
	}{
		"cluster": {func(c *config.Cluster) { c.ID[0]++ }, true},
		"epoch":   {func(c *config.Cluster) { c.Epoch++ }, true},
		"rules":   {func(c *config.Cluster) { c.Rules++ }, true},
		"limit":   {func(c *config.Cluster) { c.Limits.Sessions++ }, true},
		"address": {func(c *config.Cluster) { c.Replicas[0].PeerAddress = "192.0.2.1:1" }, false},
	} {
		cluster := config.Cluster{Epoch: 1, Rules: 5, Replicas: []config.Replica{{ID: 1}}}
		before := overlayID(cluster)
		if c.change(&cluster); (overlayID(cluster) != before) != c.differs {
			t.Errorf("another %s: the id differs: %v, want %v", name, !c.differs, c.differs)
		}
	}
}
