package admin

import (
	"maps"
	"path/filepath"
	"strings"
	"testing"
)

// Series of a frontend. The frontend is in another module, so TestComposeEtcd in cmd/dist checks the names.
const (
	requestsOK       = `grpc_server_handled_total{grpc_type="unary",grpc_code="OK"}`
	requestsDenied   = `grpc_server_handled_total{grpc_type="unary",grpc_code="PermissionDenied"}`
	requestsTimedOut = `grpc_server_handled_total{grpc_type="unary",grpc_code="Unavailable"}`
	streamsEnded     = `grpc_server_handled_total{grpc_type="bidi_stream",grpc_code="Unavailable"}`
	expiry           = "prime_etcd_certificate_expiry_timestamp_seconds"
)

// healthyFrontend has half an hour of each series, one value a minute, in promtool's notation. It stays just below
// every threshold.
var healthyFrontend = map[string]string{
	"up": "1x30", "prime_etcd_serving": "1x30", "etcd_server_has_leader": "1x30",
	"prime_etcd_applied_ordinal": "0+1000x30", "prime_etcd_known_ordinal": "128+1000x30",
	"prime_etcd_stored_bytes": "79x30", "etcd_server_quota_backend_bytes": "100x30", expiry: "1300000x30",
	requestsOK: "0+50x30", requestsDenied: "0+46x30", requestsTimedOut: "0+4x30", streamsEnded: "0+100x30",
}

// frontendFault is a change to the healthy series, and the only alert that it fires, if any.
type frontendFault struct {
	name, alert string
	series      map[string]string
}

var frontendFaults = []frontendFault{
	{"healthy", "", nil},
	{"restart", "", map[string]string{"up": "1 0 1x28", "prime_etcd_serving": "1 _ 0x5 1x22",
		"etcd_server_has_leader": "1 _ 0x5 1x22"}},
	{"down", "PrimeEtcdFrontendDown", map[string]string{"up": "1 0x29"}},
	{"no quorum", "PrimeEtcdNoQuorum", map[string]string{"etcd_server_has_leader": "1 0x29"}},
	{"never catches up", "PrimeEtcdFrontendBehind", map[string]string{"prime_etcd_serving": "0x30"}},
	{"falls behind", "PrimeEtcdFrontendBehind", map[string]string{"prime_etcd_applied_ordinal": "0+900x30"}},
	{"requests time out", "PrimeEtcdRequestsFailing", map[string]string{requestsTimedOut: "0+6x30"}},
	{"store grows", "PrimeEtcdQuotaHigh", map[string]string{"prime_etcd_stored_bytes": "70+1x30"}},
	{"alarm", "PrimeEtcdAlarm", map[string]string{`etcd_debugging_server_alarms{alarm_type="NOSPACE"}`: "_ 1x29"}},
	{"false records", "PrimeEtcdByzantineReplica", map[string]string{`prime_etcd_liar{replica="3"}`: "_ 1x29"}},
	{"many clients", "PrimeConnectionsHigh", map[string]string{"prime_etcd_connections": "81x30",
		"prime_etcd_connections_limit": "100x30"}},
	{"memory runs out", "PrimeMemoryHigh", map[string]string{"prime_memory_used_bytes": "81x30",
		"prime_memory_limit_bytes": "100x30"}},
	{"old certificate", "PrimeEtcdCertificateExpiring", map[string]string{expiry: "1200000x30"}},
}

// TestFrontendAlerts checks that each fault of an etcd frontend fires its alert, and no other.
func TestFrontendAlerts(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	tool := promtool(t)
	rules, err := filepath.Abs(filepath.Join(monitoring, "alerts.yml"))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range frontendFaults {
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			all := maps.Clone(healthyFrontend)
			maps.Copy(all, f.series)
			var series []map[string]string
			for name, values := range all {
				name, labels, _ := strings.Cut(strings.TrimSuffix(name, "}"), "{")
				series = append(series, map[string]string{"values": values,
					"series": name + `{job="prime-etcd",instance="front1",` + labels + "}"})
			}
			firesExactly(t, tool, rules, series, 30, strings.Fields(f.alert))
		})
	}
}
