package manage

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/ops/survey"
)

// No change can be forced in a cluster of one replica, nor without snapshots or a write-ahead log.
func TestOperatorAcceptsThePauseUnderFirstRules(t *testing.T) {
	for _, x := range []struct {
		rules, ordinals int
		timeout         time.Duration
		want            string
	}{
		{config.ReleaseRules, 60_000, time.Second, "<nil>"},
		{config.ReleaseRules, 60_001, 0, "--timeout 11m"},
		{config.ReleaseRules, 60_001, 11 * time.Minute, "<nil>"},
		{config.ReleaseRules, 1 << 30, time.Hour, "--timeout 178957m"},
		{2, 1 << 30, 0, "<nil>"},
	} {
		running := config.Cluster{Rules: x.rules, Limits: config.Limits{CheckpointOrdinals: x.ordinals}}
		p := &plan{call: &call{options: Cluster{Timeout: x.timeout}},
			running: &survey.Running{Cluster: running}}
		if err := p.checkPause(); !strings.Contains(fmt.Sprint(err), x.want) {
			t.Errorf("%+v: got %v", x, err)
		}
	}
}
