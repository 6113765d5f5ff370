package world

import (
	"cmp"
	"slices"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/engine/bound"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/attack"
)

// boundSettings returns the settings of the correct replicas.
func (p *plan) boundSettings() bound.Settings {
	timings := make([]core.Timing, 0, len(p.replicas))
	for i := range p.replicas {
		if r := &p.replicas[i]; len(r.attacks) == 0 {
			timings = append(timings, r.timing)
		}
	}
	return bound.Settings{Group: p.group, Rules: p.rules, Limits: p.limits, Timing: timings[0], Others: timings[1:]}
}

// Queue lengths at a correct replica that the bound allows for.
const (
	queuedSignatures = 10 // as in plan.honest
	queuedJobs       = 2  // for each origin
)

// copies is what the copies of a message and the order of a link add at most: a nanosecond for each message in between.
const copies = 10 * time.Microsecond

// terms returns the latency bound. The plan limits how long a message waits for its signature, a job for its end, and a
// PONG for the disk. The arguments are the longest such waits that were observed, and can only lower those limits.
func (p *plan) terms(signing, working, pongHold time.Duration) bound.Terms {
	var sign, verify, hold time.Duration
	for i := range p.replicas {
		if r := &p.replicas[i]; len(r.attacks) == 0 {
			sign, verify = max(sign, r.signCost), max(verify, r.verifyCost)
			if p.disks != nil { // a replica can mistake two check intervals of its own pause for a commit
				hold = max(hold, p.swell(bound.DiskWait(p.disks[i].write))+2*r.timing.Suspect.Check)
			}
		}
	}
	cpu := min(signing, queuedSignatures*sign) + verify + copies
	job := verify + 2*time.Duration(p.limits.RequestBytes) // see world.work
	return bound.Compute(p.boundSettings(), bound.Delays{
		Bounded: p.net.LatencyMax + cpu, Timely: p.net.TimelyMax + cpu, PongHold: min(pongHold, hold),
		Coding: min(working, queuedJobs*time.Duration(p.group.N())*job), DriftPPM: p.drift(),
	})
}

// pace is the longest pause that a correct leader makes between two proposals, if an ordinal takes so long.
func (p *plan) pace(ordinal time.Duration) time.Duration {
	s := p.boundSettings()
	return s.Pace(bound.Delays{DriftPPM: p.drift()}, ordinal)
}

// terms returns the plan's bound, lowered to the waits observed since the fault phase.
func (w *world) terms() bound.Terms {
	w.calm.disks = max(w.calm.disks, w.disks())
	return w.plan.terms(w.calm.signing, w.calm.working, w.calm.disks)
}

// disks is how long answers to PINGs wait, at least, at so many correct replicas that it counts for what a leader may
// take: the rank of that is f+k+1. Before them may be f liars, and those that have stopped.
func (w *world) disks() time.Duration {
	var all []time.Duration
	before := w.plan.group.K()
	for _, n := range w.nodes {
		if !n.correct() {
			continue
		}
		if !n.live() {
			before--
			continue
		}
		waits := n.Host.Patience()
		if n.disk != nil {
			waits = max(waits, n.disk.waited)
		}
		all = append(all, waits)
	}
	slices.SortFunc(all, func(a, b time.Duration) int { return cmp.Compare(b, a) })
	return all[min(max(0, before), len(all)-1)]
}

// hides reports whether this world has an origin that shows its requests to some replicas and not to others, and no
// reconciliation (TDSC 2011 section 5.3): the ordinals that they are in wait for them to be fetched from whoever
// holds them, and the bound is not demanded.
func (p *plan) hides() bool {
	if p.limits.Recon {
		return false
	}
	return p.generated != nil || p.hasAttack(func(b attack.Behaviour) bool { return b.Hides })
}

// sane reports whether a replica is correct, and running at the moment.
func (w *world) sane(id group.ID) bool {
	n := w.nodes[id.Index()]
	return n.live() && n.plan.paused(w.now) == w.now
}
