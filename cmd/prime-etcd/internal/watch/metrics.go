package watch

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
)

// The gauges of package mvcc, which has no watchers of its own here.
var (
	streamsGauge = mvccGauge("watch_stream_total", "Total number of watch streams.")
	watchesGauge = mvccGauge("watcher_total", "Total number of watchers.")
	behindGauge  = mvccGauge("slow_watcher_total", "Total number of unsynced slow watchers.")
	pendingGauge = mvccGauge("pending_events_total", "Total number of pending events to be sent.")
)

// mvccGauge returns a gauge that package mvcc has registered. The registry finds it by its name and its help text.
func mvccGauge(name, help string) prometheus.Gauge {
	gauge := prometheus.NewGauge(prometheus.GaugeOpts{Name: "etcd_debugging_mvcc_" + name, Help: help})
	if taken, ok := errors.AsType[prometheus.AlreadyRegisteredError](prometheus.Register(gauge)); ok {
		if existing, ok := taken.ExistingCollector.(prometheus.Gauge); ok {
			return existing
		}
	}
	return gauge
}
