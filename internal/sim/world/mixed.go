package world

import (
	"crypto/ed25519"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// drawExtremes sets some timers of a node.toml to the least or the greatest value that config accepts.
func drawExtremes(rng *rand.Rand, n *config.Node) {
	t, s := &n.Timing, &n.Suspect
	for _, r := range []struct {
		of          *time.Duration
		least, most time.Duration
	}{
		{&t.Request, 0, time.Minute}, {&t.Ack, 0, time.Minute}, {&t.Summary, 0, time.Minute}, {&t.Matrix, 0, time.Minute},
		{&t.Propose, 0, time.Minute}, {&t.Retransmit, 10 * time.Millisecond, time.Hour}, {&t.Recon, 0, time.Second},
		{&t.Fetch, time.Millisecond, time.Minute}, {&s.Delta, time.Millisecond, time.Minute},
		{&s.Floor, time.Millisecond, time.Minute}, {&s.Ping, 0, time.Minute}, {&s.Check, time.Millisecond, time.Second},
		{&s.Window, 100 * time.Millisecond, time.Hour}, {&s.MaxStall, 0, time.Hour}, {&s.Overdue, 0, time.Hour},
	} {
		if rng.IntN(3) == 0 {
			*r.of = kernel.Choose(rng, r.least, r.most)
		}
	}
	s.KLat = kernel.Choose(rng, s.KLat, 1, 100)
	if n.Validate() != nil {
		s.Ping = 0 // config then accepts any combination of the others
	}
}

// drawMixture gives the replicas of a plan their local settings and applications, and adds to its workload.
func drawMixture(rng *rand.Rand, p *plan, o *Options) {
	p.mixed = true
	p.drawNodes(rng)
	if p.disks == nil && !p.quiet { // durable replicas that never crash
		p.disks = make([]diskPlan, len(p.replicas))
	}
	usual := kernel.Choose(rng, withSnapshots, withSnapshots, withTransfers, withoutState)
	for i := range p.replicas {
		r := &p.replicas[i]
		r.app, r.slowApp = kernel.Choose(rng, withSnapshots, withTransfers, withoutState), rng.IntN(3) == 0
		// Kinds of application can be mixed only where they give equal checkpoints.
		alike := r.app != withSnapshots && usual != withSnapshots && !feature.CheckpointContent.In(p.rules)
		if p.limits.CheckpointOrdinals > 0 && !alike {
			r.app = usual
		}
	}
	p.noReplicaUpdates = rng.IntN(2) == 0 && feature.NoReplicaUpdates.In(p.rules) || p.secure
	p.drawSpecialUpdates(rng, o.RealSignatures)
}

// drawNodes draws each replica's node.toml around the timing that the plan has for it. All replicas monitor the leader,
// because a real one cannot be configured not to.
func (p *plan) drawNodes(rng *rand.Rand) {
	cluster := config.Cluster{Rules: p.rules, Limits: config.Limits{UpdateBytes: p.limits.UpdateBytes}}
	apply := func(i int) {
		r := &p.replicas[i]
		r.timing = driver.LocalSettings(group.FromIndex(i), *r.node, cluster).Timing
	}
	p.judged = true
	first, propose := p.replicas[0].timing.Suspect, time.Duration(0)
	for i := range p.replicas {
		propose = max(propose, p.replicas[i].timing.Propose) // a replica expects its own pace of every leader
	}
	for i := range p.replicas {
		n, t := driver.DrawNode(rng), &p.replicas[i].timing
		n.Timing = config.Timing{Request: t.Request, Ack: t.Ack, Summary: t.Summary, Matrix: t.Matrix, Propose: propose,
			Retransmit: t.Retransmit, Fetch: t.Fetch, Recon: t.Recon}
		s := &n.Suspect
		if first.Ping > 0 {
			s.KLat, s.Check, s.MaxStall = float64(first.KLat)/1000, min(t.Suspect.Check, 10*time.Millisecond), first.MaxStall
			s.Window = max(first.Window, first.MaxStall, 2*time.Second)
		}
		s.Overdue = s.Window / 20
		p.replicas[i].node = &n
		apply(i)
	}
	floor, delta := p.honest()
	extreme := -1
	if p.group.N() <= 6 && !p.quiet && rng.IntN(6) == 0 {
		extreme = rng.IntN(len(p.replicas))
	}
	for i := range p.replicas {
		r := &p.replicas[i]
		r.node.Suspect.Floor, r.node.Suspect.Delta = max(floor, time.Millisecond), delta+time.Millisecond
		if i == extreme {
			drawExtremes(rng, r.node)
		}
		apply(i)
		p.uneven = p.uneven || i == extreme || r.timing.Suspect.Floor < floor || r.timing.Suspect.Delta < delta
	}
}

// slowest is the longest that one replica's timers can hold up an update or a view change where timers are uneven.
func (p *plan) slowest() (most time.Duration) {
	for i := 0; p.uneven && i < len(p.replicas); i++ {
		t := &p.replicas[i].timing
		s := &t.Suspect
		most = max(most, t.Request, t.Ack, t.Summary, t.Matrix, t.Propose, t.Fetch, s.Ping,
			(s.Floor*time.Duration(s.KLat)/1000+s.Delta)/4)
	}
	return most
}

// drawSpecialUpdates adds updates that not every host of release 3 treated alike: invalid reconfiguration certificates,
// fillers, and updates under a replica's own key.
func (p *plan) drawSpecialUpdates(rng *rand.Rand, realKeys bool) {
	p.certificates = map[string]bool{}
	seq := uint64(kernel.Calendar / 1000)
	for range kernel.Choose(rng, 5, 20, 40) {
		seq++
		s := submission{at: moment(rng, p.stormEnd), to: pick(rng, p.group.All())}
		u := wire.Update{Client: kernel.ClientID(800 + rng.IntN(2)), Seq: seq, Payload: []byte(host.Filler)}
		if rng.IntN(3) == 0 {
			key := driver.ReplicaKey(s.to, realKeys)
			if u.Client = wire.ClientID(key.Public().(ed25519.PublicKey)); p.auth {
				u.Client = wire.ClientID(key.Seed()) // see signUpdates
			}
		}
		switch rng.IntN(4) {
		case 0:
		case 1:
			u.Payload = kernel.Payload(rng, p.limits.UpdateBytes)
		default:
			d := reconfig.Decision{Epoch: kernel.FirstEpoch + uint32(rng.IntN(3)),
				Until: time.Unix(0, kernel.Calendar).Add(time.Hour)}
			for id := range kernel.Choose(rng, 0, 0, p.group.Quorum()) {
				d.Votes = append(d.Votes, reconfig.Vote{Replica: id + 1})
			}
			u.Payload = d.Payload()
			p.certificates[string(u.Payload)] = d.Epoch <= kernel.FirstEpoch+1
		}
		s.updates = []wire.Update{u}
		p.work.submissions = append(p.work.submissions, s)
	}
}

// settings returns the local settings of a replica in a plain run, and the sizes of its delivery queues.
func (p *plan) settings(id group.ID, c config.Cluster) (host.Local, config.Queues) {
	r := &p.replicas[id.Index()]
	if r.node != nil {
		return driver.LocalSettings(id, *r.node, c), r.node.Queues
	}
	l := host.Local{Self: id, Timing: r.timing, EagerBytes: p.limits.EagerBytes, PendingBytes: p.limits.PendingBytes,
		HistoryBytes: p.limits.HistoryBytes}
	l.Seed[0] = byte(id)
	return l, driver.SmallQueues
}

// mixture describes the local settings in one line.
func (p *plan) mixture() string {
	var durable, unpinged group.Set
	kinds := [...]string{withSnapshots: "snapshots", withTransfers: "transfers", withoutState: "plain"}
	apps := make([]string, len(p.replicas))
	for id := range p.group.All().All() {
		r := &p.replicas[id.Index()]
		if p.durable(id) {
			durable = durable.With(id)
		}
		if r.node.Suspect.Ping == 0 {
			unpinged = unpinged.With(id)
		}
		apps[id.Index()] = kinds[r.app]
	}
	text := fmt.Sprintf("durable %s, ping 0s at %s, applications %v", durable, unpinged, apps)
	if p.uneven {
		text += ", uneven timers"
	}
	if p.noReplicaUpdates {
		text += ", replicas_submit = false"
	}
	return text
}
