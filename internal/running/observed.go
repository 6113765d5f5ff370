package running

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/server/monitor"
)

// observed is the source of the admin endpoint for the life of the process: the open replica, or the reason why there
// is none. It must be set before the endpoint serves.
type observed struct{ current atomic.Pointer[observation] }

type observation struct {
	status  func() prime.Status
	metrics []prometheus.Collector // the application's
}

// follow reports an open replica.
func (o *observed) follow(r *prime.Replica, metrics []prometheus.Collector) {
	o.current.Store(&observation{r.Status, metrics})
}

// pause reports a state between two runs of the replica. The process is live, because restarting it would not help.
func (o *observed) pause(state string, c monitor.Condition, why string) {
	if o.current.Load() == nil {
		return
	}
	s := o.Status()
	s.State, s.Troubles, s.Work = state+": "+why, []prime.Trouble{}, monitor.Work{}
	s.Health = monitor.Health{Condition: c, Reasons: []string{why}, Live: true, MayFail: s.Health.MayFail}
	o.current.Store(&observation{status: func() prime.Status { return s }})
}

// Status implements admin.Replica.
func (o *observed) Status() prime.Status { return o.current.Load().status() }

// Metrics is called once by admin.Handler.
func (o *observed) Metrics() []prometheus.Collector { return []prometheus.Collector{o} }

// Describe implements prometheus.Collector. It describes nothing, because each run has its own collectors.
func (*observed) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (o *observed) Collect(out chan<- prometheus.Metric) {
	for _, c := range o.current.Load().metrics {
		c.Collect(out)
	}
}
