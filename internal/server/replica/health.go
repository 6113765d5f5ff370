package replica

import (
	"strings"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/server/node"
)

// Status is prime.Replica.Status.
func (r *Replica) Status() node.Status {
	t := r.epoch.Load()
	s := r.nodeStatus(t.node)
	if t.gateway != nil {
		s.Application.DifferAt, s.Application.DifferClients = t.gateway.Differ()
		s.Connections = t.gateway.Connections()
	}
	s.Connections = append(s.Connections, t.asked.Usage("peer-lookups"), t.readers.Connections())
	if control := r.control.Load(); control != nil {
		s.Connections = append(s.Connections, control.Connections())
	}
	s.UnavailablePeers = t.comparison.Load().unavailablePeers()
	s.Health = r.assess(&s)
	return s
}

// assess returns the health of a status. Missing reports are not a reason of their own if the replica is down anyway.
func (r *Replica) assess(s *node.Status) monitor.Health {
	h := node.Assess(s)
	if _, err := r.opening.results.check(); err == errOutvoted || err != nil && !h.Condition.Down() {
		h.Add(monitor.Unavailable, "%v", err)
	}
	if h.Condition == monitor.OK && r.interrupted() {
		h.Add(monitor.Busy, "the application has yet to apply the records that a restart has interrupted")
	}
	return h
}

// nodeStatus adds the program's own health warnings to a node's status.
func (r *Replica) nodeStatus(n *node.Node) node.Status {
	report := r.updateDatabaseWarnings()
	s := n.Status()
	if report != nil {
		s.Application.Database = &monitor.Database{Version: report.Version, Schema: report.Schema, Bytes: report.Bytes,
			ConvertedBytes: report.Conversion.Done, ConversionBytes: report.Conversion.Total}
	}
	if own := r.opening.Troubles; own != nil {
		s.Troubles = append(s.Troubles, own()...)
	}
	r.addApplicationLoop(&s)
	s.Health = r.assess(&s)
	return s
}

// watchWork ages the file operations, and logs when work becomes overdue, until the replica ends. It waits neither for
// the disk nor for the node.
func (r *Replica) watchWork() {
	tick := time.Tick(time.Second)
	for logged, traced := monitor.OK, false; ; {
		select {
		case <-tick:
		case <-r.ended:
			return
		}
		r.opening.files.Tick()
		r.updateDatabaseWarnings()
		work := r.epoch.Load().node.Work()
		if monitor.Blocked(&work) && !traced {
			r.opening.Log.Warn("the application seems to be blocked", "stack", r.applier.Adapter().Stack())
		}
		traced = monitor.Blocked(&work)
		switch h := work.Assess(); h.Condition {
		case logged:
		case monitor.Unhealthy, monitor.Stalled:
			logged = h.Condition
			r.opening.Log.Warn("work is overdue", "condition", logged, "why", strings.Join(h.Reasons, "; "))
		case monitor.OK:
			logged = h.Condition
			r.opening.Log.Info("work is no longer overdue")
		}
	}
}

// operatorsRead is the result of reading operators.toml in an epoch.
type operatorsRead struct {
	epoch     uint32
	operators reconfig.Operators
	err       error
}

// reportedOperators reads operators.toml for a report. While a file operation hangs, it returns the epoch's last
// result, so that the replica can still report the fault.
func (o *opening) reportedOperators(cfg *config.Config) (reconfig.Operators, error) {
	last := o.operators.Load()
	if last == nil || last.epoch != cfg.Cluster.Epoch || o.files.Work().FileS == 0 {
		last = &operatorsRead{epoch: cfg.Cluster.Epoch}
		last.operators, last.err = reconfig.ReadOperators(cfg.Dir)
		o.operators.Store(last)
	}
	return last.operators, last.err
}
