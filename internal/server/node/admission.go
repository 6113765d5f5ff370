package node

import (
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/capacity"
	"github.com/primebft/prime/internal/engine/bound"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/admission"
)

// Admission returns the queue through which all entry points call SubmitBatch.
func (n *Node) Admission() *admission.Queue { return n.pipeline.queue }

// connectAdmission gives the queue the application's measurements, and the highest load that is published for the
// cluster's rates.
func (n *Node) connectAdmission() {
	q, published := n.pipeline.queue, capacity.UnderAttack(n.cfg.Cluster, capacity.Ample(n.cfg.Cluster))
	n.pipeline.deliver, q.Floor = n.deliver, n.deliver.FairShare
	q.Assured = admission.Assured{Updates: published.Updates, Bytes: published.Bytes,
		Overhead: wire.UpdateCharge(0, false), Application: n.deliver.Pace}
	q.SetBound(admissionBound(n.shared, &n.cfg, 0))
}

// followRoundTrip passes the agreed round trip to admission.
func (l *loop) followRoundTrip() {
	l.pipeline.queue.SetBound(admissionBound(l.shared, l.cfg, l.monitor.RoundTrip()))
}

func admissionBound(shared *host.Shared, cfg *config.Config, roundTrip time.Duration) admission.Bound {
	terms := bound.Published(bound.SettingsOf(shared.CoreConfig(host.LocalOf(cfg.Node, cfg.Cluster))), roundTrip)
	if roundTrip <= cfg.Node.Suspect.Floor {
		roundTrip = 0
	}
	return admission.Bound{RoundTrip: roundTrip, View: terms.View, ViewChange: terms.ViewChange}
}

// Keeps is gateway.Config.Keeps. It chooses the first connected replica, beginning at the client's default home.
func (n *Node) Keeps(client wire.ClientID) bool {
	linked, count := group.Set(n.intake.linked.Load()), len(n.cfg.Cluster.Replicas)
	for i := int(client[0]); ; i++ {
		if id := group.FromIndex(i % count); id == n.self || linked.Has(id) {
			return id == n.self
		}
	}
}

// CheckBatch returns the error that SubmitBatch would return now, except for a full queue of submitted updates.
func (n *Node) CheckBatch(batch wire.Batch) error {
	a := n.deliver.Standing()
	return n.checkBatch(batch, &a)
}
