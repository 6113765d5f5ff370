package simulate

import "fmt"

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
