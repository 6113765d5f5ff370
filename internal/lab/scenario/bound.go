package scenario

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/engine/bound"
	"github.com/primebft/prime/internal/lab/bench/stall"
)

// BoundTerms are the inputs and terms of the bound, in milliseconds (docs/spec/latency-bound.md). Delays are the
// longest that probes measured between running replicas before the first attack, while the machine was not stalled.
type BoundTerms struct {
	TimelyMS     float64 `json:"timely_ms"`     // L_timely: half a round trip of TIMELY messages
	BoundedMS    float64 `json:"bounded_ms"`    // L_bounded
	AcceptableMS float64 `json:"acceptable_ms"` // the highest acceptable turnaround that a correct replica computed
	LimitMS      float64 `json:"limit_ms"`      // K_Lat times that and Δ_pp, likewise
	GatherMS     float64 `json:"gather_ms"`     // Δ_req + Δ_ack + Δ_sum + Δ_mat: how long messages gather
	CheckMS      float64 `json:"check_ms"`      // Δ_check
	Probes       int     `json:"probes"`
	TypicalMS    float64 `json:"typical_bound_ms"` // the bound if every message took as long as the median one
	ViewChangeMS float64 `json:"view_change_ms"`   // added for each view change while an update is in flight
	PublishedMS  float64 `json:"published_ms"`     // the bound that the status shows for AcceptableMS
}

// calibration returns the period in which delays are measured. It ends at the first attack, so that no attack can raise
// the bound. If that leaves less than a second, it begins in the warm-up.
func (l *Log) calibration() stall.Span {
	for i := range l.Happened {
		if h := &l.Happened[i]; h.Event.Verb == Attack {
			return stall.Span{From: min(l.Window.From, h.At-int64(time.Second)), To: h.At}
		}
	}
	return l.Window
}

// terms returns the latency bound for the delays of the calibration period. Its report is nil if none were measured.
func (l *Log) terms(s bound.Settings) (bound.Terms, *BoundTerms) {
	period := l.calibration()
	away := l.away(false)
	var timely, acceptable, limit time.Duration
	var probes []time.Duration // of BOUNDED messages
	for _, n := range l.correct() {
		if n.At < period.From || n.At >= period.To {
			continue
		}
		switch {
		case n.Kind == Judged && n.Judgement != nil:
			acceptable, limit = max(acceptable, time.Duration(n.Acceptable)), max(limit, time.Duration(n.Limit))
		case n.Kind == Probed:
			life := stall.Span{From: n.At - n.Nanos - n.Trip, To: n.At}
			if l.compromised(n.Replica, n.At) || touches(away[n.By], life) || touches(away[n.Replica], life) || len(l.clip(life)) > 0 {
				continue
			}
			probes, timely = append(probes, time.Duration(n.Nanos)), max(timely, time.Duration(n.Trip/2))
		}
	}
	if len(probes) == 0 || limit == 0 {
		return bound.Terms{}, nil
	}
	slices.Sort(probes)
	compute := func(bounded time.Duration) bound.Terms {
		return bound.Compute(s, bound.Delays{Bounded: bounded, Timely: acceptable / 2})
	}
	t, ms := compute(probes[len(probes)-1]), func(d time.Duration) float64 { return milliseconds(int64(d)) }
	return t, &BoundTerms{
		TimelyMS: ms(timely), BoundedMS: ms(t.Bounded), AcceptableMS: ms(acceptable), LimitMS: ms(limit),
		GatherMS: ms(t.Request + t.Ack + t.Summary + t.Matrix), CheckMS: ms(t.Check), Probes: len(probes),
		TypicalMS: ms(compute(probes[len(probes)/2]).View), ViewChangeMS: ms(t.ViewChange),
		PublishedMS: ms(bound.Published(s, acceptable).View),
	}
}

// outages returns the periods in which the bound does not apply: those without a quorum, and the recovery after them
// and after each event of the script. A compromised replica and its view changes do not suspend the bound.
func (l *Log) outages(grace time.Duration) []stall.Span {
	faults := slices.DeleteFunc(slices.Clone(l.Happened), func(h Happened) bool {
		return h.Event.Verb == Attack && len(h.Event.Nodes) == 0
	})
	return l.unsettled(faults, nil, grace)
}

// allowed returns the bound for an update that was in flight during life.
func (v *views) allowed(t *bound.Terms, life stall.Span) time.Duration {
	changes := 0
	for _, s := range v.spans {
		if s.From <= life.To && life.From <= s.To {
			changes++
		}
	}
	return t.Across(min(changes, t.MaxViews))
}
