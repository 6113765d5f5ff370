package host

import (
	"testing"
	"time"

	"github.com/primebft/prime/config"
)

// A replica with the timers of one site must not suspect a leader that obeys the rate of a wide-area cluster.
func TestTimersFollowTheProposalRate(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for rate, want := range map[int][2]time.Duration{0: {2 * ms, 25 * ms}, 10: {100 * ms, 123 * ms}} {
		got := LocalOf(config.LAN(), config.Cluster{Rules: 7, Limits: config.Limits{ProposalRate: rate}}).Timing
		if got.Propose != want[0] || got.Suspect.Pace != want[0] || got.Suspect.Delta != want[1] {
			t.Errorf("proposal_rate %d: %+v, want propose and delta %v", rate, got, want)
		}
	}
}
