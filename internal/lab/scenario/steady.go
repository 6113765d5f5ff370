package scenario

import (
	"time"

	"github.com/primebft/prime/internal/lab/bench/latency"
	"github.com/primebft/prime/internal/lab/bench/stall"
)

// SteadyReport is how long updates took since the last event, without the time in which the machine stood
// still. Only those count whose replica was running, correct and connected all the time.
type SteadyReport struct {
	FromS   float64 `json:"from_s"`
	Updates uint64  `json:"updates"`
	MeanMS  float64 `json:"mean_ms"`
	P50MS   float64 `json:"p50_ms"`
	P90MS   float64 `json:"p90_ms"`
	P99MS   float64 `json:"p99_ms"`
	P998MS  float64 `json:"p99_8_ms"`
	MaxMS   float64 `json:"max_ms"`
}

// steady looks at the updates that were submitted after the last event, and acknowledged before the end.
func (l *Log) steady() *SteadyReport {
	from := l.Window.From
	for i := range l.Happened {
		from = max(from, l.Happened[i].At)
	}
	var h latency.Histogram
	var sum time.Duration
	away := l.away(false)
	for i := l.sampleFrom(from); i < len(l.Samples) && l.Samples[i].To < l.Window.To; i++ {
		s := &l.Samples[i]
		life := stall.Span{From: s.from(), To: s.To}
		if life.From < from || touches(away[int(s.Home)], life) {
			continue
		}
		took := l.unstalled(life)
		h.Add(took)
		sum += took
	}
	if h.Count() == 0 {
		return nil
	}
	at := func(q float64) float64 { return latency.Milliseconds(h.Quantile(q)) }
	return &SteadyReport{FromS: l.seconds(from), Updates: h.Count(),
		MeanMS: latency.Milliseconds(sum / time.Duration(h.Count())),
		P50MS:  at(0.5), P90MS: at(0.9), P99MS: at(0.99), P998MS: at(0.998), MaxMS: at(1)}
}

// NetworkReport is an overlay network at the end of a run.
type NetworkReport struct {
	Sites []string            `json:"sites"`
	Nodes []NodeReport        `json:"nodes"`
	Links []NetworkLinkReport `json:"links"`
}

// NodeReport is one node.
type NodeReport struct {
	ID       int     `json:"id"`
	Site     string  `json:"site"`
	Attack   string  `json:"attack,omitempty"` // what it did last, if it was ever compromised
	Down     bool    `json:"down,omitempty"`   // it did not answer
	CPUShare float64 `json:"cpu_share"`        // of a processor that it used during the measurement; 0: not known
	Muted    []int   `json:"muted"`            // neighbours that had passed on what is forged
}

// NetworkLinkReport is one link.
type NetworkLinkReport struct {
	Nodes   [2]int       `json:"nodes"`
	Bits    float64      `json:"bits_per_s"` // both ways, over the measurement
	Lost    float64      `json:"lost_share"` // of its packets, in the same time
	Down    bool         `json:"down"`       // at the end, as one of its ends says
	LeastMS float64      `json:"least_weight_ms"`
	Blame   []LinkBlamer `json:"blame"`
}

// LinkBlamer is a node that says of its link that it is worse than it should be, or that the neighbour is
// faulty.
type LinkBlamer struct {
	By   int     `json:"by"`
	Says string  `json:"says"`
	MS   float64 `json:"latency_ms,omitempty"` // of one direction, if that is what it blames
}
