package bench

import (
	"math"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/bench/latency"
	"github.com/primebft/prime/internal/lab/bench/stall"
	"github.com/primebft/prime/internal/proto/wire"
)

// Report is what prime bench and prime demo say at the end, as scripts read it.
type Report struct {
	Replicas                int             `json:"replicas"`
	F                       int             `json:"f"`
	K                       int             `json:"k"`
	PayloadBytes            int             `json:"payload_bytes"`
	Clients                 int             `json:"clients"`
	Outstanding             int             `json:"outstanding"`      // per replica; 0 with a fixed rate
	Single                  bool            `json:"single,omitempty"` // one update in flight in the whole cluster
	Origin                  int             `json:"origin,omitempty"` // the replica that got all the load
	Rate                    float64         `json:"rate,omitempty"`
	Auth                    config.Auth     `json:"auth"`
	Secure                  bool            `json:"secure,omitempty"`
	Storage                 string          `json:"storage"`
	WAN                     string          `json:"wan,omitempty"` // profile of emulated links
	DurationS               float64         `json:"duration_s"`
	ThroughputPerS          float64         `json:"throughput_per_s"`
	ThroughputPerSUnstalled float64         `json:"throughput_per_s_unstalled"`
	StalledS                float64         `json:"stalled_s"`
	HostStallShare          float64         `json:"host_stall_share"`
	LatencyMS               latency.Summary `json:"latency_ms"`
	Delivered               map[int]uint64  `json:"delivered"` // by running replica
	Lost                    int             `json:"lost"`
	MaxGapMS                float64         `json:"max_gap_ms"`
	Agreed                  bool            `json:"agreed"`
	StreamDigest            string          `json:"stream_digest"` // "" if not agreed
	View                    uint64          `json:"view"`
	ViewChanges             uint64          `json:"view_changes"`
	CPUUsPerUpdate          float64         `json:"cpu_us_per_update"` // of all replicas together; 0 if not known
	RSSMiB                  map[int]float64 `json:"rss_mib"`           // by running replica
	BytesSentPerUpdate      float64         `json:"bytes_sent_per_update"`

	// SentByClass are those bytes by class, TIMELY, BOUNDED, RECON and BULK; RepairBytes are those of class RECON by running replica.
	SentByClass [wire.Classes]float64 `json:"bytes_sent_per_update_by_class"`
	RepairBytes map[int]float64       `json:"repair_bytes_per_update"`

	UpdatesPerRequest float64 `json:"updates_per_request"` // in a PO-REQUEST, on average
	Failed            int     `json:"failed"`              // updates whose outcome is not known, or that were refused
	Late              int     `json:"late"`                // with a fixed rate: not sent before the end
	Unfinished        bool    `json:"unfinished,omitempty"`

	// Elsewhere is the number of replicas that do not run in the given directory. Their streams and resource use are
	// not observed. If that is all of them, only the figures of clients are set.
	Elsewhere int `json:"elsewhere,omitempty"`

	Failures map[string]int `json:"failures,omitempty"` // how often, by reason

	Killed []KillReport `json:"killed,omitempty"`
}

// KillReport is a replica that was killed on request.
type KillReport struct {
	Replica int     `json:"replica"`
	AtS     float64 `json:"at_s"`
	After   uint64  `json:"acknowledged_after"` // updates acknowledged since
}

// ClientsOnly reports whether no replica was observed.
func (r *Report) ClientsOnly() bool { return r.Elsewhere > 0 && r.Elsewhere == r.Replicas }

// Fill puts in what was measured in one leg.
func (r *Report) Fill(l *Leg) {
	seconds := l.Duration.Seconds()
	r.DurationS = Round(seconds, 3)
	r.ThroughputPerS = Round(Ratio(float64(l.Updates), seconds), 1)
	r.ThroughputPerSUnstalled = Round(Unstalled(l), 1)
	r.StalledS = Round(l.Stalled.Seconds(), 3)
	r.HostStallShare = Round(Ratio(l.Stalled.Seconds(), seconds), 4)
	r.LatencyMS = l.Histogram.Summary()
	r.MaxGapMS = latency.Milliseconds(l.MaxGap)
	r.CPUUsPerUpdate = Round(Ratio(float64(l.CPU.Microseconds()), float64(l.Updates)), 1)
	r.RepairBytes = map[int]float64{}
	var all classBytes
	for id, bytes := range l.Sent {
		all.add(bytes)
		r.RepairBytes[id] = Round(Ratio(float64(bytes[wire.Recon-1]), float64(l.Updates)), 1)
	}
	for i, bytes := range all {
		r.SentByClass[i] = Round(Ratio(float64(bytes), float64(l.Updates)), 1)
	}
	r.BytesSentPerUpdate = Round(Ratio(float64(all.total()), float64(l.Updates)), 1)
	r.UpdatesPerRequest = Round(l.PerRequest, 2)
	r.Failed, r.Failures, r.Late, r.Unfinished = l.Failed, l.Failures, l.Late, l.Unfinished
	r.RSSMiB = map[int]float64{}
	for id, bytes := range l.RSS {
		r.RSSMiB[id] = Round(float64(bytes)/(1<<20), 1)
	}
}

// Settle puts in what became of the load.
func (r *Report) Settle(o Outcome) {
	r.Agreed, r.Lost, r.Delivered, r.StreamDigest = o.Agreed, o.Lost, o.Delivered, o.Digest
	r.View, r.ViewChanges = o.View, o.ViewChanges
}

// Unstalled is the throughput of a leg in the time in which the machine did not stand still, updates per second.
func Unstalled(l *Leg) float64 {
	return Ratio(float64(l.Updates), (l.Duration - l.Stalled).Seconds())
}

// Span is a time on the clock of package stall.
type Span = stall.Span

// Ratio is a/b, and 0 if b is not positive.
func Ratio(a, b float64) float64 {
	if b <= 0 {
		return 0
	}
	return a / b
}

// Round rounds to so many decimal places.
func Round(x float64, places int) float64 {
	scale := math.Pow10(places)
	return math.Round(x*scale) / scale
}
