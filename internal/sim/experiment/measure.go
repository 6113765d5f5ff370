package experiment

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/engine/bound"
	"github.com/primebft/prime/internal/proto/wire"
)

// result is what was measured. before is where the replicas were when the measured time began.
func (t *trial) result(before []core.Status) Measurement {
	n, seconds := len(t.servers), t.plan.Measure.Seconds()
	done := float64(len(t.tally.latencies))
	m := Measurement{
		Clients: t.plan.Clients, ThroughputPerS: done / seconds, LatencyMS: summarize(t.tally.latencies), BytesByKind: map[string]float64{},
		Repeated: t.tally.repeated, Uplink: make([]float64, n), Processor: make([]float64, n), RepairBytes: make([]float64, n),
		PerRequest: float64(t.tally.requested) / float64(max(1, t.tally.requests)), BoundMS: milliseconds(t.bound()),
	}
	all := uint64(0)
	for kind, bytes := range t.tally.bytes {
		m.BytesByKind[kind.String()] = float64(bytes) / max(1, done)
		all += bytes
	}
	if t.plan.Datagrams {
		all = 0
		for _, s := range t.links.Senders {
			all += s.Offered
		}
	}
	m.BytesPerUpdate = float64(all) / max(1, done)
	m.Messages = float64(t.tally.messages) / max(1, done)
	for i, s := range t.servers {
		m.Signatures += float64(s.cpu.Meter.Signed) / max(1, done)
		m.Verifications += float64(s.cpu.Meter.Verified) / max(1, done)
		m.ClientVerifications += float64(s.cpu.Meter.Clients) / max(1, done)
		traffic := t.links.Senders[i].Traffic
		m.DroppedBytes += traffic.Dropped
		m.RepairBytes[i] = float64(traffic.Repair) / max(1, done)
		m.RepairMean += m.RepairBytes[i] / float64(n)
		m.Processor[i] = s.busyTime.Seconds() / seconds
		if bits := t.plan.WAN.Uplink.Bits; bits > 0 {
			sent := float64(traffic.Offered) - float64(traffic.Dropped) - float64(t.waiting(i)-t.tally.queued[i])
			m.Uplink[i] = sent * 8 / seconds / float64(bits)
		}
		m.Views = max(m.Views, s.core.Status().View)
	}
	m.RepairAnalysis = t.analysis(float64(t.tally.hidden)/max(1, done), m.BytesByKind[wire.KindPreorderRequest.String()])
	last := n - 1 // not the first leader, which may be the attacker
	now := t.servers[last].core.Status()
	m.OrdinalsPerS = float64(now.Executed-before[last].Executed) / seconds
	m.TurnaroundMS = milliseconds(now.Judgement.Turnaround)
	if limit := now.Judgement.Limit; limit < time.Hour {
		m.TurnaroundLimit = milliseconds(limit)
	}
	return m
}

// analysis is what TDSC 2011, section 5.3, gives for the bytes that repair takes of each replica for each update, if this share of the updates
// is hidden and so many bytes of PO-REQUESTs are sent for each update: each of Q replicas sends its part, 1/(f+1) of the request, to f others.
func (t *trial) analysis(hidden, requests float64) float64 {
	g := t.group
	copies := float64(g.N()-1) - hidden*float64(g.F()) // of a request, on average
	each := requests / copies
	return hidden * float64(g.Quorum()*g.F()) / float64(g.OneCorrect()) * each / float64(g.N())
}

// bound returns the latency bound within one view, for links without queues.
func (t *trial) bound() time.Duration {
	delay := t.plan.WAN.Slowest(len(t.servers))
	s := bound.SettingsOf(t.setup.Shared.CoreConfig(t.plan.local(1, t.setup.Cluster)))
	return bound.Compute(s, bound.Delays{Bounded: delay, Timely: delay}).View
}

func summarize(list []time.Duration) (l Latency) {
	if len(list) == 0 {
		return l
	}
	slices.Sort(list)
	var sum time.Duration
	for _, d := range list {
		sum += d
	}
	l.Mean = milliseconds(sum / time.Duration(len(list)))
	l.P50 = milliseconds(list[len(list)/2])
	l.P90 = milliseconds(list[len(list)*9/10])
	l.P99 = milliseconds(list[len(list)*99/100])
	l.P998 = milliseconds(list[len(list)*998/1000])
	l.Max = milliseconds(list[len(list)-1])
	return l
}

func milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
