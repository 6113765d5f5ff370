package admin

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/follow"
)

// FollowerHandler serves the Prometheus metrics of a follower and its process at /metrics. /healthz returns 503 with
// the reason once the follower has stopped. docs/develop/reads.md lists the metrics. It checks the Host header as
// [Handler] does.
func FollowerHandler(f *follow.Follower) http.Handler { return checkHost(followerMux(f)) }

func followerMux(f *follow.Follower) http.Handler {
	mux := metricsMux(FollowerCollector(f))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		if err := f.Err(); err != nil {
			http.Error(w, hidePanic(err.Error()), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	})
	return mux
}

// FollowerCollector returns a follower's metrics for a program that has its own registry.
func FollowerCollector(f *follow.Follower) prometheus.Collector { return followerCollector{f} }

type followerCollector struct{ f *follow.Follower }

// Describe implements prometheus.Collector.
func (c followerCollector) Describe(out chan<- *prometheus.Desc) {
	prometheus.DescribeByCollect(c, out)
}

// Collect implements prometheus.Collector.
func (c followerCollector) Collect(out chan<- prometheus.Metric) {
	s, running := c.f.Status(), 0.0
	if c.f.Err() == nil {
		running = 1
	}
	connected := len(slices.DeleteFunc(s.Replicas, func(r client.Status) bool { return !r.Connected }))
	put := func(name string, kind prometheus.ValueType, value float64, help string) {
		out <- prometheus.MustNewConstMetric(prometheus.NewDesc("prime_follower_"+name, help, nil, nil), kind, value)
	}
	put("running", gauge, running, "1 until the follower has stopped.")
	put("epoch", gauge, float64(s.Cluster.Epoch), "Epoch of the newest known configuration.")
	put("applied_ordinal", gauge, float64(s.Applied), "Last ordinal that the application has applied.")
	put("known_ordinal", gauge, float64(s.Known), "Last ordinal that f+1 replicas have confirmed to the follower.")
	put("verified_ordinal", gauge, float64(s.Verified), "Last checkpoint that matched the application's state, or 0.")
	put("replicas", gauge, float64(len(s.Cluster.Replicas)), "Replicas in the configuration.")
	put("connected_replicas", gauge, running*float64(connected), "Replicas to which the follower is connected.")
	put("faulty_replicas", gauge, float64(len(s.Liars)), "Replicas that have sent false records in this epoch.")
	put("transfer_remaining_blocks", gauge, float64(s.Blocks-s.Fetched), "Blocks that the last checkpoint transfer lacks.")
	put("received_bytes_total", counter, float64(s.Received), "Bytes of records and checkpoints received from replicas.")
	if d := s.Database; d != nil {
		put("application_version", gauge, float64(d.Version), "Application version of the database's last record, or -1.")
		put("database_schema", gauge, float64(d.Schema), "Last applied migration, or -1.")
		put("database_size_bytes", gauge, float64(d.Bytes), "Size of the application's database.")
		put("database_unconverted_bytes", gauge, float64(d.Conversion.Total-d.Conversion.Done),
			"Remaining bytes of a conversion.")
		put("database_warnings", gauge, float64(len(d.Warnings)), "Current health warnings of the database.")
	}
}
