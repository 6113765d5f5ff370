package proxy

import (
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// metrics are what /metrics serves. Their labels have fixed sets of values.
type metrics struct {
	handler   http.Handler
	requests  *prometheus.CounterVec
	durations *prometheus.HistogramVec
}

func newMetrics(p *Proxy) *metrics {
	registry := prometheus.NewRegistry()
	m := &metrics{
		handler: promhttp.HandlerFor(registry, promhttp.HandlerOpts{}),
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "prime_proxy_requests_total",
			Help: "Finished requests, by operation and by error code or ok."}, []string{"operation", "code"}),
		durations: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "prime_proxy_request_duration_seconds",
			Help:    "Time from a request's header to its response.",
			Buckets: prometheus.ExponentialBuckets(0.001, 2, 17)}, []string{"operation"}),
	}
	gauge := func(name, help string, value func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value)
	}
	registry.MustRegister(m.requests, m.durations, collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		gauge("prime_proxy_ready", "1 if /readyz returns 200, otherwise 0.", func() float64 {
			if p.checkReady() != nil {
				return 0
			}
			return 1
		}),
		gauge("prime_proxy_requests_in_progress", "Admitted requests that have not finished.",
			func() float64 { return float64(p.load.inProgress()) }),
		gauge("prime_proxy_connections", "Open connections of callers.",
			func() float64 { return float64(p.open.list.Len()) }),
		gauge("prime_proxy_connections_limit", "Maximum number of connections.",
			func() float64 { return maxConnections }),
		gauge("prime_proxy_replicas_connected", "Replicas to which the proxy is connected.", func() float64 {
			connected, _ := p.connections()
			return float64(connected)
		}))
	return m
}

func (m *metrics) observe(op operation, code string, took time.Duration) {
	m.requests.WithLabelValues(string(op), code).Inc()
	m.durations.WithLabelValues(string(op)).Observe(took.Seconds())
}
