package front

import (
	"context"
	"errors"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/api/v3/version"
	etcderrors "go.etcd.io/etcd/server/v3/etcdserver/errors"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/primebft/prime/internal/sys/memlimit"
)

// borrowed begin the names of those metrics in the process's registry that mean something at a front. etcd's packages
// also register some of disks and peers, which would stay zero.
var borrowed = []string{"go_", "process_", "etcd_mvcc_", "etcd_debugging_mvcc_", "etcd_debugging_auth_",
	"etcd_server_range_duration_seconds"}

// latencyBuckets are etcd's, those of earlier releases, and the threshold of the usual alert on slow calls.
var latencyBuckets = slices.Sorted(slices.Values(slices.Concat(
	prometheus.DefBuckets, prometheus.ExponentialBuckets(0.00025, 4, 9), []float64{0.15})))

type metrics struct {
	registry *prometheus.Registry
	methods  map[string]*methodMetrics // by full name; "" is for all that the front does not have
	requests *prometheus.CounterVec    // by type and the client's version

	refused, failedHandshakes prometheus.Counter // connections
	sentBytes, receivedBytes  prometheus.Counter // of gRPC messages
	pendingWrites             prometheus.Gauge
	failedWrites              prometheus.Counter

	healthy, ill prometheus.Counter     // answers of /health
	lastCheck    *prometheus.GaugeVec   // of /livez and /readyz
	checks       *prometheus.CounterVec // likewise

	hadLeader atomic.Bool  // at the last scrape
	leaders   atomic.Int64 // scrapes that found a quorum after one that did not
}

// methodMetrics are those of one gRPC method, found beforehand: finding one by its labels costs more than counting.
type methodMetrics struct {
	started, succeeded prometheus.Counter
	received, sent     prometheus.Counter     // messages
	handled            *prometheus.CounterVec // by code
	seconds            prometheus.Observer    // nil for a stream
}

func newMetrics(s *Server) *metrics {
	m := &metrics{registry: prometheus.NewRegistry(), methods: map[string]*methodMetrics{}}
	m.refused = m.counter("prime_etcd_connections_refused_total",
		"Connections that were closed because there were too many.")
	m.failedHandshakes = m.counter("prime_etcd_tls_handshake_failures_total", "TLS handshakes that failed.")
	m.sentBytes = m.counter("etcd_network_client_grpc_sent_bytes_total", "Bytes of gRPC messages sent to clients.")
	m.receivedBytes = m.counter("etcd_network_client_grpc_received_bytes_total",
		"Bytes of gRPC messages received from clients.")
	m.failedWrites = m.counter("etcd_server_proposals_failed_total", "Writes whose outcome did not arrive in time.")
	m.pendingWrites = prometheus.NewGauge(prometheus.GaugeOpts{Name: "etcd_server_proposals_pending",
		Help: "Writes that were submitted and are not yet answered."})
	m.requests = m.counters("etcd_server_client_requests_total", "Client requests, by client API version.",
		"type", "client_api_version")
	m.healthy = m.counter("etcd_server_health_success", "Requests for /health that have found the frontend healthy.")
	m.ill = m.counter("etcd_server_health_failures", "Requests for /health that have found the frontend unhealthy.")
	m.checks = m.counters("etcd_server_healthchecks_total", "Checks of /livez and /readyz, by result.",
		"type", "name", "status")
	m.lastCheck = prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "etcd_server_healthcheck",
		Help: "1 if the check of /livez or /readyz passed the last time."}, []string{"type", "name"})
	m.registry.MustRegister(m.pendingWrites, m.lastCheck, standingCollector{s}, etcdCollector{s})
	return m
}

func (m *metrics) counter(name, help string) prometheus.Counter {
	return m.counters(name, help).WithLabelValues()
}

func (m *metrics) counters(name, help string, labels ...string) *prometheus.CounterVec {
	c := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	m.registry.MustRegister(c)
	return c
}

// addMethods creates the series of all methods of a server.
func (m *metrics) addMethods(g *grpc.Server) {
	labels := []string{"grpc_type", "grpc_service", "grpc_method"}
	started := m.counters("grpc_server_started_total", "RPCs started.", labels...)
	received := m.counters("grpc_server_msg_received_total", "gRPC messages received.", labels...)
	sent := m.counters("grpc_server_msg_sent_total", "gRPC messages sent.", labels...)
	handled := m.counters("grpc_server_handled_total", "RPCs completed, by status code.", append(labels, "grpc_code")...)
	seconds := prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "grpc_server_handling_seconds",
		Help: "Latency of unary RPCs, in seconds.", Buckets: latencyBuckets}, labels)
	m.registry.MustRegister(seconds)
	add := func(name, kind, service, method string) {
		of := prometheus.Labels{"grpc_type": kind, "grpc_service": service, "grpc_method": method}
		one := &methodMetrics{started: started.With(of), received: received.With(of), sent: sent.With(of),
			handled: handled.MustCurryWith(of)}
		one.succeeded = one.handled.WithLabelValues(codes.OK.String())
		for code := range codes.Unauthenticated + 1 { // an alert on a rate misses the step from no series to 1
			one.handled.WithLabelValues(code.String())
		}
		if kind == "unary" {
			one.seconds = seconds.With(of)
		}
		m.methods[name] = one
	}
	add("", "bidi_stream", "unknown", "unknown")
	for service, info := range g.GetServiceInfo() {
		for _, method := range info.Methods {
			add("/"+service+"/"+method.Name, kindOf(method), service, method.Name)
		}
	}
}

// writeEnded records the end of a write. As in etcd, it has failed if it timed out or was cancelled.
func (m *metrics) writeEnded(ctx context.Context, err error) {
	m.pendingWrites.Dec()
	if err != nil && ctx.Err() != nil || errors.Is(err, etcderrors.ErrTimeout) {
		m.failedWrites.Inc()
	}
}

// checked records the result of one check of /livez or /readyz.
func (m *metrics) checked(kind, name string, err error) {
	value, result := 1.0, "success"
	if err != nil {
		value, result = 0, "error"
	}
	m.lastCheck.WithLabelValues(kind, name).Set(value)
	m.checks.WithLabelValues(kind, name, result).Inc()
}

func kindOf(m grpc.MethodInfo) string {
	switch {
	case m.IsClientStream:
		return "bidi_stream"
	case m.IsServerStream:
		return "server_stream"
	}
	return "unary"
}

// clientVersion is what a client may name. Each is a series, so they have to be few.
var clientVersion = regexp.MustCompile(`^3\.[0-9]{1,2}$`)

func (m *metrics) begin(ctx context.Context, kind, method string) *methodMetrics {
	named := sent(ctx, rpctypes.MetadataClientAPIVersionKey)
	if named != version.APIVersion && !clientVersion.MatchString(named) {
		named = "unknown"
	}
	m.requests.WithLabelValues(kind, named).Inc()
	one := m.methods[method]
	if one == nil {
		one = m.methods[""]
	}
	one.started.Inc()
	return one
}

func (m *methodMetrics) end(err error, began time.Time) {
	if err == nil {
		m.succeeded.Inc()
	} else {
		m.handled.WithLabelValues(status.Code(err).String()).Inc()
	}
	if m.seconds != nil {
		m.seconds.Observe(time.Since(began).Seconds())
	}
}

func (m *metrics) handler() http.Handler {
	ofProcess := prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		all, err := prometheus.DefaultGatherer.Gather()
		return slices.DeleteFunc(all, func(f *dto.MetricFamily) bool {
			return !slices.ContainsFunc(borrowed, func(b string) bool { return strings.HasPrefix(f.GetName(), b) })
		}), err
	})
	return promhttp.HandlerFor(prometheus.Gatherers{m.registry, ofProcess}, promhttp.HandlerOpts{})
}

// standingCollector reads the follower's status when it is scraped, and not otherwise.
type standingCollector struct{ s *Server }

// Describe announces nothing, which makes the collector one whose metrics may vary.
func (standingCollector) Describe(chan<- *prometheus.Desc) {}

func (c standingCollector) Collect(to chan<- prometheus.Metric) {
	s, now := c.s, c.s.standing.now()
	labelled := func(name, help string, value int64, labels prometheus.Labels) {
		to <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, nil, labels), prometheus.GaugeValue,
			float64(value))
	}
	gauge := func(name, help string, value int64) { labelled(name, help, value, nil) }
	stored, quota := s.store.View().Size()
	gauge("etcd_server_has_leader", "1 if the frontend reaches a quorum that can order updates.", oneIf(s.leads()))
	gauge("etcd_server_quota_backend_bytes", "Storage quota in bytes.", quota)
	labelled("etcd_server_version", "The version of etcd whose API this is.", 1,
		prometheus.Labels{"server_version": version.Version})
	gauge("prime_etcd_stored_bytes", "Bytes that count against the quota.", stored)
	gauge("prime_etcd_epoch", "The number of the cluster's configuration.", int64(now.Cluster.Epoch))
	gauge("prime_etcd_applied_ordinal", "Last ordinal applied to the frontend's store.", int64(now.Applied))
	gauge("prime_etcd_known_ordinal", "An ordinal that f+1 replicas have attested to.", int64(now.Known))
	gauge("prime_etcd_verified_ordinal", "Last checkpoint that the frontend's store was equal to.", int64(now.Verified))
	to <- prometheus.MustNewConstMetric(prometheus.NewDesc("prime_etcd_received_bytes_total",
		"Bytes of records and checkpoints fetched from replicas.", nil, nil), prometheus.CounterValue, float64(now.Received))
	gauge("prime_etcd_replicas", "Replicas of the cluster.", int64(len(now.Cluster.Replicas)))
	gauge("prime_etcd_replicas_connected", "Replicas that the frontend is connected to.", int64(now.connected))
	gauge("prime_etcd_liars", "Replicas that have sent wrong records in this epoch.", int64(len(now.Liars)))
	for _, id := range now.Liars {
		labelled("prime_etcd_liar", "1 for a replica that has sent wrong records in this epoch.", 1,
			prometheus.Labels{"replica": strconv.Itoa(id)})
	}
	to <- prometheus.MustNewConstMetric(prometheus.NewDesc("prime_etcd_ordered_time_lead_seconds",
		"How far ordered time is ahead of the frontend's clock; negative if that clock is ahead.", nil, nil),
		prometheus.GaugeValue, s.store.OrderedLead().Seconds())
	gauge("prime_etcd_connections", "Open client connections.", int64(s.port.Open()))
	gauge("prime_etcd_calls", "Calls and streams that are being served.", s.calls.Load())
	gauge("prime_etcd_connections_limit", "Maximum number of client connections.", int64(s.limits.connections))
	machine := os.DirFS("/")
	if limit := memlimit.Available(machine); limit > 0 {
		gauge("prime_memory_limit_bytes", "Memory available to the process; absent if unknown.", int64(limit))
	}
	if used := memlimit.Used(machine); used > 0 {
		gauge("prime_memory_used_bytes", "Resident memory without mapped files; absent if unknown.", int64(used))
	}
}
