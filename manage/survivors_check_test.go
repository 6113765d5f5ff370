package manage

import (
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// TestAdviceForCompetingChange checks that the operator is told what an expired change needs in addition.
func TestAdviceForCompetingChange(t *testing.T) {
	accepted := &reconfig.Change{Epoch: 2, Next: config.Cluster{F: 1}, Until: time.Unix(1000, 0)}
	for now, want := range map[int64]string{999: "submit the file epochs/2.json", 1001: "update cluster.toml"} {
		if err := competitionError(1, accepted, time.Unix(now, 0)); !strings.Contains(err.Error(), want) {
			t.Errorf("at %d s: %v; want %q", now, err, want)
		}
	}
}
