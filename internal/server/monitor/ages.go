package monitor

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/storage"
)

// Ages is what changes for the worse in a replica that lives for long, as far as the rest of Status does not say it,
// and limits to compare Status with.
type Ages struct {
	Quorum       int `json:"quorum"`        // replicas that have to be connected, itself included, for anything to be ordered
	DeliverBytes int `json:"deliver_bytes"` // backlog of the application at which own clients are refused
	// BehindOrdinals is how many ordinals a replica that is in order may be behind the others: as many as correct ones
	// take ahead of what they have executed.
	BehindOrdinals int `json:"behind_ordinals"`
	// Stable is when this replica saw a checkpoint become stable last, in Unix seconds. After a restart, it is the agreed
	// timestamp of that checkpoint, or the start if there is none. It is 0 if this cluster makes no checkpoints.
	Stable  float64     `json:"stable_unix_s"`
	Commits Commits     `json:"commits"`
	Clocks  []ClockLead `json:"clocks"` // of the peers of which it is known; never nil
	// OrderedLeadS is how far ordered time is ahead of this replica's clock, in seconds. It is negative if this clock is
	// ahead of those that determine ordered time. The age of the last ordinal does not count.
	OrderedLeadS float64 `json:"ordered_lead_s"`
}

// Commits is how long the disk took to make the log durable. It is empty if the replica is ephemeral.
type Commits struct {
	Times []Bucket `json:"times"`
	Nanos int64    `json:"total_ns"` // all of them together
}

// ClockLead is by how much a peer's calendar clock is ahead of this replica's, in seconds; negative: it is behind.
type ClockLead struct {
	Peer  int     `json:"peer"`
	LeadS float64 `json:"lead_s"`
}

// ages is what the node notes for Ages.
type ages struct {
	commits  histogram
	updates  progress     // of this replica's own requests
	ordering progress     // of all requests, while own ones wait
	target   uint64       // the highest ordinal that the peers are known to have executed
	stable   atomic.Int64 // when a checkpoint became stable last, Unix nanoseconds; 0 if none has since the start
	clocks   [group.MaxReplicas]peerClock
	ordered  atomic.Int64 // see Monitor.OrderedTime
	ahead    atomic.Int64 // the last ordinal's time less the wall clock, in nanoseconds
}

// sampleOrdering counts the progress of this replica, and that of its peers while it is behind. A Byzantine replica can
// lower the target by retracting its report, so only a new maximum counts.
func (a *ages) sampleOrdering(waiting bool, executed, target uint64) {
	a.target = max(a.target, target)
	a.ordering.sample(waiting, executed+a.target)
}

// isStable notes that a checkpoint has become stable just now.
func (a *ages) isStable() { a.stable.Store(time.Now().UnixNano()) }

// StableSince sets the time of a checkpoint that was stable before the start.
func (m *Monitor) StableSince(at time.Time) {
	m.ages.stable.Store(min(at.UnixNano(), m.started.UnixNano()))
}

// timed is a log whose commits are timed.
type timed struct {
	storage.Log
	commits *histogram
	disk    *Disk
}

// Commit implements storage.Log.
func (t timed) Commit(records []storage.Record) error {
	defer t.disk.begin(vfs.Op{})()
	begun := time.Now()
	err := t.Log.Commit(records)
	t.commits.add(time.Since(begun))
	return err
}

// Drop implements storage.Log. Commits wait for it.
func (t timed) Drop(before uint64) error {
	defer t.disk.begin(vfs.Op{})()
	return t.Log.Drop(before)
}

// Ages returns Status.Ages.
func (m *Monitor) Ages() Ages {
	a, cfg := &m.ages, &m.opts.Config
	s := Ages{
		Quorum: m.opts.Shared.Group().Quorum(), DeliverBytes: cfg.Node.Queues.DeliverBytes,
		BehindOrdinals: m.behindOrdinals(),
		Commits:        Commits{Times: a.commits.snapshot(), Nanos: a.commits.total.Load()}, Clocks: a.leads(),
	}
	s.OrderedLeadS = a.orderedLead(m.opts.Shared.Group().F()).Seconds()
	if m.opts.Shared.Limits().CheckpointTime > 0 {
		s.Stable = float64(cmp.Or(a.stable.Load(), m.started.UnixNano())) / float64(time.Second)
	}
	return s
}

func (m *Monitor) behindOrdinals() int {
	return core.ViewWindow(core.Limits{OrdinalWindow: m.opts.Config.Cluster.Limits.OrdinalWindow})
}

// clockWindow is for how long the times that a peer says are compared, until it is known how far its clock is ahead.
const clockWindow = 10 * time.Second

// peerClock is what a peer's PO-SUMMARYs, which say when they were made, tell of its clock. Of all in a window the one
// that was fastest counts: what is left of its way is milliseconds.
type peerClock struct {
	number uint64        // of the newest summary; 0: there was none
	began  time.Time     // when the window did
	best   time.Duration // in it
	lead   atomic.Int64  // of the last whole window, in nanoseconds; 0: not known yet
}

// heard notes a summary that has arrived. One that is repeated, or may be, is older than its way was long.
func (c *peerClock) heard(m *wire.Summary, now time.Time) {
	known := c.number
	if m.Number <= known {
		return
	}
	c.number = m.Number
	if known == 0 {
		return
	}
	lead := time.Duration(m.Time - now.UnixNano())
	switch {
	case c.began.IsZero():
		c.began, c.best = now, lead
	case now.Sub(c.began) < clockWindow:
		c.best = max(c.best, lead)
	default:
		c.lead.Store(cmp.Or(int64(c.best), 1)) // 0 is not known
		c.began, c.best = now, lead
	}
}

// forgetClocks discards the measurements of peers' clocks, after this machine's clock was set.
func (a *ages) forgetClocks() {
	for i := range a.clocks {
		a.clocks[i].forget()
	}
}

// clockExpiry is for how long a measurement of a peer's clock stays valid without a new one.
const clockExpiry = 5 * time.Minute

// expireClocks discards old measurements. An idle peer sends no new summaries, and its clock may have been corrected.
func (a *ages) expireClocks(now time.Time) {
	for i := range a.clocks {
		if c := &a.clocks[i]; !c.began.IsZero() && now.Sub(c.began) > clockExpiry {
			c.forget()
		}
	}
}

func (c *peerClock) forget() {
	c.began = time.Time{}
	c.lead.Store(0)
}

// leads is the peers whose clocks are known.
func (a *ages) leads() []ClockLead {
	leads := []ClockLead{}
	for i := range a.clocks {
		if lead := a.clocks[i].lead.Load(); lead != 0 {
			leads = append(leads, ClockLead{Peer: int(group.FromIndex(i)), LeadS: time.Duration(lead).Seconds()})
		}
	}
	return leads
}

// progress measures for how long pending work has not advanced. It counts samples, so a pause of the whole process
// adds at most one second.
type progress struct {
	done    uint64 // at the last sample
	seconds atomic.Int64
}

// sample is called once a second. done is a counter of finished work.
func (p *progress) sample(pending bool, done uint64) {
	if pending && done == p.done {
		p.seconds.Add(1)
	} else {
		p.seconds.Store(0)
	}
	p.done = done
}
