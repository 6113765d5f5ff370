package membership

import (
	"slices"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
)

// route is a way to confirm a later epoch. Each has a method of epochTracker that returns a followPlan, or nil if the
// answers so far do not suffice.
type route int

const (
	// routeRelease follows the change that the replica itself saw decided, without its lost peers. See planRelease.
	routeRelease route = iota
	// routeAdmission takes a new replica to the epoch in which it really became a member. See planAdmission.
	routeAdmission
	// routeNext follows one change that f+1 members of the replica's epoch show. See planNext.
	routeNext
	// routeChain follows all missed changes, which any one peer can supply. See planChain.
	routeChain
	// routeSkip relies on rosters, because the peers have dropped the missed changes. See planSkip.
	routeSkip
)

// followPlan describes how the replica gets to an epoch that is confirmed. Making a plan has no effect on disk.
type followPlan struct {
	route route
	// changes ends with the change that begins the target epoch. Only routeChain has more than one.
	changes []*reconfig.Document
	// confirmed says, for each change of routeChain, whether it is certainly the document that began its epoch. The
	// others are stored as links of the chain, but never served to peers.
	confirmed []bool
	// lastKept is, for routeSkip, the last ordinal that certainly remains in effect in the target epoch. On other
	// routes, each forced change states that itself, as Survivors.Ordinal.
	lastKept uint64
}

// planFor returns the plan to follow a single change, or nil if d is nil.
func planFor(r route, d *reconfig.Document) *followPlan {
	if d == nil {
		return nil
	}
	return &followPlan{route: r, changes: []*reconfig.Document{d}}
}

// target returns the change that begins the epoch to which the plan leads.
func (p *followPlan) target() *reconfig.Document { return p.changes[len(p.changes)-1] }

// trackEpoch runs the tracker for one step. It reports whether the rules within the epoch apply. They do not if the
// replica leaves the epoch, or cannot trust its configuration yet.
func (m *Member) trackEpoch() (inEpoch bool) {
	t := &m.tracker
	t.successor, t.advice = nil, advice{wake: clock.Never}
	trusted := true
	if m.needsProofOfEpoch() {
		trusted = m.fetchProofOfEpoch()
	}
	if trusted && m.cfg.followsChanges() {
		m.fetchDecided()
		m.fetchCompletions()
		t.leaveBy(m.admit(m.followRoutes()))
	}
	m.out.Wake = min(m.out.Wake, t.advice.wake)
	m.out.Unwitnessed, m.out.Outdated = t.advice.unwitnessed, t.advice.outdated
	return trusted && t.successor == nil
}

// followsChanges reports whether the replica can leave its epoch other than by a reset.
func (c *Config) followsChanges() bool {
	return c.Changes != nil && (c.Roll == nil || feature.Rejoining.In(c.Cluster.Rules))
}

// followRoutes tries the routes in order, and stores the first plan. It returns that plan's target, or nil if the
// replica stays for now. Plans are not kept between steps, so a failed write is retried with current evidence.
func (m *Member) followRoutes() *reconfig.Document {
	t := &m.tracker
	var target *reconfig.Document
	if m.released {
		target = m.store(t.planRelease())
	}
	if target == nil {
		target = m.store(t.planAdmission())
	}
	if target != nil {
		return target // the replica is a member of that epoch
	}

	t.probePeers()
	if t.phase == phaseEnded {
		target = m.store(t.planChainOrSkip())
	}
	if target == nil {
		t.warnIfDisputed()
		target = m.store(t.planIfLeftBehind())
	}
	if target == nil || t.endedByForce(target) || m.isReplaced(target) {
		return target
	}
	m.reportRemoval(target) // the change removes the replica, but the new members may still need its state
	return nil
}

// planIfLeftBehind searches for a later epoch if the replica has a reason to suspect one. A replica that can still
// finish its epoch together with its peers does that instead (leave.go), because they may need it.
func (t *epochTracker) planIfLeftBehind() *followPlan {
	s := &t.self
	passive := s.Forgetful || s.Memory != nil && !s.looksIntact() || s.Stateless // it signs nothing
	overdue := s.Ending.Stranded(s.Stable, t.looks.sinceCut)                     // the last checkpoint has no proof here
	cannotFinish := passive || overdue
	if !cannotFinish && !t.isolated() && !t.superseded() {
		return nil
	}
	plan := t.planNext(cannotFinish)
	if plan == nil && (t.looks.isolated > 1 || overdue) { // chains can be large, so planNext gets a look to succeed
		plan = t.planChainOrSkip()
	}
	return plan
}

// planChainOrSkip tries the routes that can cross several epochs. It prefers a chain, whose documents the replica can
// then serve to others.
func (t *epochTracker) planChainOrSkip() *followPlan {
	plan, waiting := t.planChain()
	if plan != nil || waiting {
		return plan
	}
	plan = t.planSkip()
	if plan == nil {
		t.warnIfNoRoute()
	}
	return plan
}

// endedByForce reports whether a forced change may lie on the way to d, whose plan is stored. The survivors then have
// the state, so a removed replica is not needed, and must not keep its epoch alive.
func (t *epochTracker) endedByForce(d *reconfig.Document) bool {
	return t.phase == phaseEnded || isForced(d) ||
		slices.ContainsFunc(t.cfg.Changes.After(t.cfg.Cluster.Epoch), isForced)
}

// store records everything that precedes a plan's target, and returns the target. The owner stores the target itself,
// as Output.Follow, after it has stopped the epoch. store returns nil if p is nil or not allowed, or if a write fails.
func (m *Member) store(p *followPlan) *reconfig.Document {
	if p == nil || !p.allowedAt(m.self.Progress) {
		return nil
	}
	disk := m.cfg.Changes
	switch p.route {
	case routeRelease, routeAdmission, routeNext: // nothing precedes the target
	case routeSkip:
		disk.Skip(&m.cfg.Cluster, p.target(), p.lastKept)
	case routeChain:
		last := len(p.changes) - 1
		stored := min(last, len(disk.After(m.cfg.Cluster.Epoch))) // by an earlier step
		for i := stored; i < last; i++ {
			if !p.confirmed[i] {
				continue // it is stored together with the next confirmed change
			}
			disk.Bridge(p.changes[stored:i])
			err := disk.Begin(p.changes[i])
			if err != nil {
				return nil
			}
			stored = i + 1
		}
		disk.Bridge(p.changes[stored:last])
	}
	return p.target()
}
