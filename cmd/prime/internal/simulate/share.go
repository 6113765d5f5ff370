package simulate

import (
	"fmt"
	"io"

	"github.com/primebft/prime/config"
)

// judgedShare reports how many of the updates that correct replicas accepted were checked against the latency bound.
type judgedShare struct {
	Accepted int     `json:"accepted"`
	Judged   int     `json:"judged"`
	Share    float64 `json:"judged_share"` // from 0 to 1
}

// count adds the updates of one simulation.
func (s *judgedShare) count(judged, accepted int) {
	s.Judged, s.Accepted = s.Judged+judged, s.Accepted+accepted
	s.Share = float64(s.Judged) / float64(max(1, s.Accepted))
}

func (s *judgedShare) line() string {
	return fmt.Sprintf("latency judged for %d of %d accepted updates (%.1f %%)", s.Judged, s.Accepted, 100*s.Share)
}

// defaultShare counts the simulations whose cluster has the configuration that prime init writes.
type defaultShare struct {
	DefaultRuns int `json:"default_runs"`
}

// countDefault adds simulations of one cluster.
func (s *defaultShare) countDefault(isDefault bool, runs int) {
	if isDefault {
		s.DefaultRuns += runs
	}
}

func (s *defaultShare) printDefault(w io.Writer, runs int) {
	fmt.Fprintf(w, "%d of %d had the default configuration: rules %d, listed clients that sign, durable replicas\n",
		s.DefaultRuns, runs, config.NewestRules)
}
