package client

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/numbering"
	"github.com/primebft/prime/internal/rpc/outcome"
)

// report is the last Progress of one replica. It is guarded by Client.mu.
type report struct {
	clientwire.Progress
	epoch      uint32    // of its connection
	at         time.Time // when it arrived; zero if the replica was never connected
	current    bool      // its connection is still up
	digests    bool      // its connection has clientwire.DigestALPN
	connection uint64    // identifies that connection among all of this client, from 1
}

// reports is what f+1 replicas report, so that a correct one is among them. It is guarded by Client.mu.
type reports struct {
	position    outcome.Position // it has been executed
	last        outcome.Position // the last position that was not zero
	readOnly    bool
	connections uint64   // how many have reported
	baseline    baseline // nil if it is out of date
}

// baseline is the last reported ordinal of each connection at one moment. It is immutable, and updates share it.
type baseline map[uint64]uint64

// currentBaseline returns the baseline for a new update. The caller holds c.mu.
func (c *Client) currentBaseline() baseline {
	if c.reports.baseline == nil {
		c.reports.baseline = baseline{}
		for _, l := range c.links {
			c.reports.baseline[l.report.connection] = l.report.Ordinal
		}
	}
	return c.reports.baseline
}

// source describes a link's present connection for an update's state machine. The caller holds c.mu.
func (l *link) source(p *Pending) outcome.Source {
	return outcome.Source{Replica: l.id, Epoch: l.report.epoch, Passed: p.baseline[l.report.connection]}
}

func (r *reports) reach(at outcome.Position) {
	if at.Compare(r.position) > 0 {
		r.position, r.last = at, at
	}
}

// reported takes the report of a replica. The first one of a connection renews the subscriptions.
func (c *Client) reported(l *link, r report) {
	c.mu.Lock()
	defer c.mu.Unlock()
	first := !l.report.current
	again := first && !l.report.at.IsZero()
	if r.connection = l.report.connection; first {
		c.reports.connections++
		r.connection = c.reports.connections
	}
	r.Stale = r.Stale || again // it may have missed that advice
	r.at, r.current = time.Now(), true
	if l.report = r; l.gone {
		return
	}
	if first {
		for p := c.queue.first; p != nil; p = p.next { // the replica may have executed it between two sessions
			if p.frame != nil {
				l.watch(p.seq)
			}
		}
		for _, topic := range c.watched {
			l.watch(uint64(topic))
		}
	}
	c.numbers.NoteReport(l.id, r.Stale)
	c.summarize()
}

// summarize derives c.reports and the kind of numbering from the links. The caller holds c.mu.
func (c *Client) summarize() {
	var positions []outcome.Position
	var claims, readOnly int
	c.reports.baseline = nil
	for _, l := range c.links {
		r := &l.report
		if !r.current {
			continue
		}
		positions = append(positions, outcome.Position{Epoch: r.epoch, Ordinal: r.Ordinal})
		if r.Claims {
			claims++
		}
		if !r.Writes {
			readOnly++
		}
	}
	c.reports.readOnly = readOnly >= c.enough()
	c.locate(positions)
	c.noteRunningEpoch()
	c.numbers.Decide(claims, len(positions)-claims, c.clusterTime())
	c.wake()
}

// locate derives the cluster's position from those of the connected replicas. An ordinal counts only if f+1 replicas
// of one epoch have reached it: a replica in a later epoch does not bound the ordinals of an earlier one.
func (c *Client) locate(positions []outcome.Position) {
	f := c.config().F
	if len(positions) <= f {
		c.reports.position = outcome.Position{} // the cluster may come back with another history
		return
	}
	slices.SortFunc(positions, outcome.Position.Compare)
	for i, at := range positions[:len(positions)-f] {
		c.numbers.EnterEpoch(at.Epoch)
		if at.Epoch == positions[i+f].Epoch {
			c.reports.reach(at)
		}
	}
}

// clusterTime extrapolates the times in the replicas' last reports to the present. The caller holds c.mu.
func (c *Client) clusterTime() numbering.ClusterTime {
	var times [group.MaxReplicas]uint64
	for i, l := range c.links {
		if r := &l.report; r.Time != 0 {
			times[i] = r.Time + uint64(time.Since(r.at).Microseconds())
		}
	}
	return numbering.NewClusterTime(times[:len(c.links)], c.config().F)
}
