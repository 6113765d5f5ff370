// Package admin serves a replica's read-only admin endpoint: Prometheus metrics at /metrics, liveness at /healthz,
// readiness at /readyz, and a status page at /.
//
// prime run serves it at admin.listen of node.toml. A program that embeds a replica mounts [Handler] in its own server,
// and one that runs a follower mounts [FollowerHandler].
//
// docs/operate/monitoring.md describes the alerts, and docs/reference/metrics.md the metrics.
package admin

import (
	"encoding/json"
	"net"
	"net/http"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/sys/address"
)

// Replica is what is asked how it is, at each request and never in between; *prime.Replica is one.
type Replica interface {
	Status() prime.Status
}

// Handler serves everything about a replica, and about the process that it is in. Whoever can reach it learns the
// cluster's addresses. If r has a method Metrics() []prometheus.Collector, those metrics are served too.
//
// On a loopback address without TLS, the Host header must be localhost, an IP address or the machine's name. Other
// requests get status 421, to prevent DNS rebinding.
func Handler(r Replica) http.Handler { return checkHost(newSource(r).handler()) }

// checkHost refuses requests that a web page may have sent by DNS rebinding. own lists further names of the server.
func checkHost(next http.Handler, own ...string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		local, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
		if r.TLS == nil && address.Rebound(local, r.Host, own...) {
			http.Error(w, address.ReboundText, http.StatusMisdirectedRequest)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (s *source) handler() http.Handler {
	if own, ok := s.replica.(interface{ Metrics() []prometheus.Collector }); ok {
		return newHandler(s, own.Metrics()...)
	}
	return newHandler(s)
}

// metricsMux serves the metrics of the collectors and of the process.
func metricsMux(c prometheus.Collector, others ...prometheus.Collector) *http.ServeMux {
	registry := prometheus.NewRegistry()
	registry.MustRegister(c, collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	registry.MustRegister(others...)
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{EnableOpenMetrics: true}))
	return mux
}

func newHandler(s *source, others ...prometheus.Collector) http.Handler {
	mux := metricsMux(collector{s}, others...)
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, r *http.Request) { s.answer(w, r, unhealthy) })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) { s.answer(w, r, readiness) })
	mux.HandleFunc("GET /{$}", s.page)
	return mux
}

// verdict is the answer of /healthz and /readyz.
type verdict struct {
	Replica int      `json:"replica"` // 0 if it does not answer
	State   string   `json:"state"`
	OK      bool     `json:"ok"`
	Reasons []string `json:"reasons"` // why it is not ok; never nil
	// Warnings do not affect OK or the status code.
	Warnings []string `json:"warnings,omitempty"`
}

// answer says what a judge finds wrong with the replica: 200 if it is nothing, and otherwise 503.
func (s *source) answer(w http.ResponseWriter, r *http.Request, judge func(*prime.Status) []string) {
	status, err := s.status()
	v := verdict{Replica: status.Replica, State: status.State, Reasons: []string{}}
	if err != nil {
		v.State, v.Reasons = "not answering", []string{err.Error()}
	} else {
		v.Reasons = append(v.Reasons, judge(&status)...)
		v.Warnings = warnings(&status)
	}
	v.OK = len(v.Reasons) == 0
	code, text := http.StatusOK, "ok\n"
	if !v.OK {
		code, text = http.StatusServiceUnavailable, strings.Join(v.Reasons, "\n")+"\n"
	}
	for _, warning := range v.Warnings {
		text += "warning: " + warning + "\n"
	}
	w.Header().Set("Cache-Control", "no-store")
	if wantsJSON(r) {
		writeJSON(w, code, v)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(code)
	_, _ = w.Write([]byte(text)) // whoever has gone needs no answer
}

// wantsJSON reports whether an answer is wanted as JSON: by the header Accept, or by ?format=json.
func wantsJSON(r *http.Request) bool {
	return r.URL.Query().Get("format") == "json" || strings.Contains(r.Header.Get("Accept"), "application/json")
}

func writeJSON(w http.ResponseWriter, code int, v any) {
	text, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_, _ = w.Write(append(text, '\n'))
}
