package front

import (
	"runtime"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/etcd/api/v3/version"
)

// etcdCollector reports the state that etcd's dashboards and alerts read, with the meanings that Status gives it.
type etcdCollector struct{ s *Server }

// Describe announces nothing, which makes the collector one whose metrics may vary.
func (etcdCollector) Describe(chan<- *prometheus.Desc) {}

func oneIf(condition bool) int64 {
	if condition {
		return 1
	}
	return 0
}

func (c etcdCollector) Collect(to chan<- prometheus.Metric) {
	s, now, view := c.s, c.s.standing.now(), c.s.store.View()
	gauge := func(name, help string, value int64, labels prometheus.Labels) {
		to <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, nil, labels), prometheus.GaugeValue,
			float64(value))
	}
	counter := func(name, help string, value int64) {
		to <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, nil, nil), prometheus.CounterValue,
			float64(value))
	}
	leader := s.leads()
	if had := s.metrics.hadLeader.Swap(leader); leader && !had {
		s.metrics.leaders.Add(1)
	}
	gauge("etcd_server_is_leader", "1 if the frontend reaches a quorum that can order updates.", oneIf(leader), nil)
	counter("etcd_server_leader_changes_seen_total", "Scrapes that found a quorum after one that did not.",
		s.metrics.leaders.Load())
	gauge("etcd_server_is_learner", "Always 0.", 0, nil)
	gauge("etcd_server_proposals_committed_total", "The highest ordinal that f+1 replicas have attested to.",
		int64(max(now.Known, now.Applied)), nil)
	gauge("etcd_server_proposals_applied_total", "Last ordinal applied to the frontend's store.", int64(now.Applied), nil)
	gauge("etcd_server_id", "The frontend's member ID, in hexadecimal.", 1,
		prometheus.Labels{"server_id": strconv.FormatUint(s.memberID, 16)})
	gauge("etcd_server_go_version", "The version of Go.", 1, prometheus.Labels{"server_go_version": runtime.Version()})
	gauge("etcd_cluster_version", "The version of the etcd API.", 1,
		prometheus.Labels{"cluster_version": version.Cluster(version.Version)})
	for _, a := range view.Alarms() {
		gauge("etcd_debugging_server_alarms", "1 for each active alarm.", 1,
			prometheus.Labels{"server_id": strconv.FormatUint(a.MemberID, 16), "alarm_type": a.Alarm.String()})
	}
	leases := view.LeaseCounts()
	counter("etcd_debugging_lease_granted_total", "Leases granted.", leases.Granted)
	counter("etcd_debugging_lease_renewed_total", "Lease renewals.", leases.Renewed)
	counter("etcd_debugging_lease_revoked_total", "Leases revoked, including those that expired.", leases.Revoked)
	counter("etcd_debugging_server_lease_expired_total", "Leases that expired.", leases.Expired)
	gauge("prime_etcd_leases", "Leases that exist.", int64(leases.Active), nil)
	gauge("prime_etcd_serving", "0 while the frontend is catching up or draining.", oneIf(s.notServing() == nil), nil)
	if expiry := s.o.CertificateExpiry; expiry != nil {
		gauge("prime_etcd_certificate_expiry_timestamp_seconds", "When the frontend's TLS certificate expires.",
			expiry().Unix(), nil)
	}
}
