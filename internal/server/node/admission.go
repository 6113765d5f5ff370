package node

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/capacity"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/admission"
	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/sys/choice"
	"github.com/primebft/prime/transport"
)

// Admission returns the queue through which all entry points call SubmitBatch.
func (n *Node) Admission() *admission.Queue { return n.pipeline.queue }

// connectAdmission gives the queue its measurements, and the highest load that is published for the cluster's rates and
// this replica's pacing.
func (n *Node) connectAdmission() {
	published := capacity.Assess(n.cfg.Cluster, n.cfg.Node.Network).Assured
	n.pipeline.deliver = n.deliver
	n.pipeline.queue.Connect(admissionSource{n.pipeline, n.shared, &n.cfg},
		admission.Assured{Updates: published.Updates, Bytes: published.Bytes, Overhead: wire.UpdateCharge(0, false)})
}

// admissionSource implements admission.Replica.
type admissionSource struct {
	pipeline *pipeline
	shared   *host.Shared
	cfg      *config.Config
}

func (s admissionSource) View() uint64 { return s.pipeline.view.Load() }

func (s admissionSource) FairShare(within time.Duration) int {
	return s.pipeline.deliver.FairShare(within)
}

func (s admissionSource) Pace() admission.Pace {
	backlog, perUpdate := s.pipeline.deliver.Pace()
	return admission.Pace{Backlog: backlog, PerUpdate: perUpdate}
}

// Bound runs before the loop starts, and then only on the loop, which owns smallWrite.
func (s admissionSource) Bound(trips admission.RoundTrips) admission.Bound {
	judgement := monitor.JudgementOf(core.Judgement{Acceptable: trips.Agreed})
	terms := monitor.Bound(s.shared, s.cfg, &judgement)
	b := admission.Bound{View: terms.View, ViewChange: terms.ViewChange, Turnaround: terms.Turnaround,
		OwnRoundTrip: trips.Own, Write: s.pipeline.smallWrite.lower()}
	if choice.Distant(trips.Agreed, s.cfg.Node.Suspect.Floor) {
		b.RoundTrip = trips.Agreed
	}
	return b
}

// warnUnpaced logs a warning if the cluster's origin rate relies on pacing that this replica lacks.
func (n *Node) warnUnpaced() {
	a, remedy := capacity.Assess(n.cfg.Cluster, n.cfg.Node.Network), "set uplink_bits under [network] in node.toml"
	if a.Pacing == capacity.Bypassed {
		remedy = fmt.Sprintf("prime change limits.origin_rate=%dKiB", a.BaseRate>>10)
	}
	if a.NeedsPacing {
		n.log.Warn("the latency bound may not hold under attack: limits.origin_rate needs network.uplink_bits, without "+
			"an overlay or network.rate_bits", "remedy", remedy)
	}
}

// lastTwo holds the latest samples of a delay, so that one outlier has no effect.
type lastTwo [2]time.Duration

func (s *lastTwo) add(sample time.Duration) { s[0], s[1] = sample, s[0] }
func (s *lastTwo) lower() time.Duration     { return min(s[0], s[1]) }

// followDelays passes the measured delays to admission. The agreed round trip ignores one distant or slow replica.
func (l *loop) followDelays() {
	p, peers := l.pipeline, l.faults.net.Peers()
	if r, ok := l.host.Core().(*core.Replica); ok && r.OwnRoundTrip() < time.Minute {
		p.ownRoundTrip.add(r.OwnRoundTrip())
	}
	trips := p.queue.ObserveDelays(admission.Delays{
		Measured:  admission.RoundTrips{Agreed: l.monitor.Acceptable(), Own: p.ownRoundTrip.lower()},
		Route:     routeRoundTrip(l.cfg, peers),
		Plausible: max(l.cfg.Node.Suspect.Floor, longestRoundTrip(peers)+p.smallWrite.lower()),
	})
	p.roundTrip.Store(int64(trips.Agreed))
}

// routeRoundTrip returns the transport's (f+1)-th longest round trip, which f Byzantine peers cannot raise. It returns 0
// unless the uplink is paced, because the replica's own traffic could otherwise queue in the network. Disconnected
// peers beyond k count among the f, because every quorum then needs one more of the distant peers.
func routeRoundTrip(cfg *config.Config, peers []transport.Peer) time.Duration {
	var trips []time.Duration
	for i := range peers {
		if p := &peers[i]; p.Connected {
			trips = append(trips, time.Duration(p.RoundTrip*float64(time.Millisecond)))
		}
	}
	faulty := cfg.Cluster.F - max(0, len(cfg.Cluster.Replicas)-1-len(trips)-cfg.Cluster.K)
	if cfg.Node.Network.UplinkBits == 0 || faulty < 0 || len(trips) <= faulty {
		return 0
	}
	slices.Sort(trips)
	return trips[len(trips)-1-faulty]
}

// longestRoundTrip returns the transport's longest round trip to a connected peer, or a minute if it lacks one.
func longestRoundTrip(peers []transport.Peer) (longest time.Duration) {
	for i := range peers {
		if p := &peers[i]; p.Connected {
			longest = max(longest, cmp.Or(time.Duration(p.RoundTrip*float64(time.Millisecond)), time.Minute))
		}
	}
	return longest
}

// CheckBatch returns the error that SubmitBatch would return now, except for a full queue of submitted updates.
func (n *Node) CheckBatch(batch wire.Batch) error {
	a := n.deliver.Standing()
	return n.checkBatch(batch, &a)
}
