package settings

import "strings"

// Setting is one of etcd's flags, and what prime-etcd does with it.
type Setting struct {
	Flag string // without dashes
	// Instead names the equivalent of a setting that is refused. It is empty if prime-etcd serve has the flag.
	Instead string
	// Accepts are the values of a refused setting that describe what prime-etcd does anyway. "false" always does.
	Accepts []string

	security bool // it is an error, not a warning, if it would be ignored
	duration bool // a number in a configuration file is in nanoseconds
	list     listKind
	needs    string // the flag without which the setting has no effect
}

// Variable is the name of the setting's environment variable.
func (s Setting) Variable() string {
	return prefix + strings.ToUpper(strings.ReplaceAll(s.Flag, "-", "_"))
}

// Flags that this package interprets.
const (
	configFile = "config-file"
	logLevel   = "log-level"
)

// table has every flag of etcd 3.5 to 3.7, and the keys of their configuration files that have no flag, without the
// prefix "experimental-". Each row lists flags that are treated alike. docs/etcd/reference.md describes them.
var table = []struct {
	flags string
	Setting
}{
	{`name data-dir config-file log-level log-format max-concurrent-streams socket-reuse-port socket-reuse-address
		auto-compaction-retention enable-pprof enable-log-rotation enable-distributed-tracing`,
		Setting{}},
	{"advertise-client-urls log-outputs", Setting{list: plainList}},
	{"auto-compaction-mode", Setting{needs: "auto-compaction-retention"}},
	{"self-signed-cert-validity", Setting{needs: "auto-tls"}},
	{"log-rotation-config-json", Setting{needs: "enable-log-rotation"}},
	{`distributed-tracing-address distributed-tracing-service-name distributed-tracing-instance-id
		distributed-tracing-sampling-rate`,
		Setting{needs: "enable-distributed-tracing"}},
	{`grpc-keepalive-min-time grpc-keepalive-interval grpc-keepalive-timeout watch-progress-notify-interval
		warning-apply-duration warning-unary-request-duration`,
		Setting{duration: true}},
	{"listen-client-urls listen-client-http-urls listen-metrics-urls", Setting{security: true, list: listenList}},
	{"client-cert-allowed-hostname client-cert-allowed-cn cipher-suites cors host-whitelist",
		Setting{security: true, list: allowList}},
	{`cert-file key-file auto-tls trusted-ca-file client-cert-auth client-crl-file tls-min-version tls-max-version
		enable-grpc-gateway auth-token-ttl bcrypt-cost`,
		Setting{security: true}},

	{"quota-backend-bytes", Setting{Instead: "the quota is a cluster setting; use prime-etcd quota"}},
	{"max-request-bytes", Setting{Instead: "it is a cluster setting; use prime-etcd limits --max-request-bytes"}},
	{"max-txn-ops", Setting{Instead: "it is a cluster setting; use prime-etcd limits --max-txn-ops"}},

	{"auth-token", Setting{Accepts: []string{"simple"},
		Instead: "frontends sign tokens with their own keys, and accept no others; use --auth-token-ttl"}},
	{"ca-file", Setting{Instead: "etcd has removed it; use --trusted-ca-file"}},
	{"client-cert-file client-key-file skip-client-san-verification",
		Setting{Instead: "a frontend opens no TLS connection to itself and checks no client's address; remove it"}},
	{`peer-cert-file peer-key-file peer-client-cert-file peer-client-key-file peer-client-cert-auth peer-trusted-ca-file
		peer-ca-file peer-auto-tls peer-crl-file peer-cert-allowed-cn peer-cert-allowed-hostname
		peer-skip-client-san-verification`,
		Setting{Instead: "replicas and frontends authenticate each other with the keys in cluster.toml; remove it"}},

	{"listen-peer-urls", Setting{Instead: "only replicas have peers; set listen_peers in a replica's node.toml"}},
	{`initial-advertise-peer-urls initial-cluster initial-cluster-state initial-cluster-token discovery-endpoints
		discovery-token discovery-dial-timeout discovery-request-timeout discovery-keepalive-time
		discovery-keepalive-timeout discovery-insecure-transport discovery-insecure-skip-tls-verify discovery-cert
		discovery-key discovery-cacert discovery-user discovery-password discovery-srv discovery-srv-name
		discovery-fallback discovery-config discovery discovery-proxy max-learners`,
		Setting{Instead: "cluster.toml lists the replicas; create it with prime-etcd init, and use prime change later"}},
	{"strict-reconfig-check", Setting{Accepts: []string{"true"}, Instead: "prime change always checks; remove it"}},
	{"force-new-cluster", Setting{Instead: "see docs/operate/recover-cluster.md#recover-from-quorum-loss"}},
	{`heartbeat-interval election-timeout initial-election-tick-advance pre-vote raft-read-timeout raft-write-timeout`,
		Setting{Instead: "replicas measure their leader instead; set preset or [suspect] in a replica's node.toml"}},

	{"snapshot-count", Setting{Instead: "use limits.checkpoint_ordinals in cluster.toml"}},
	{"snapshot-catchup-entries snapshot-catch-up-entries", Setting{Instead: "use limits.history in cluster.toml"}},
	{"wal-dir max-wals max-snapshots unsafe-no-fsync",
		Setting{Instead: "only replicas have a WAL, in their --dir; see [storage] in a replica's node.toml"}},
	{`backend-batch-interval backend-batch-limit backend-bbolt-freelist-type bootstrap-defrag-threshold-megabytes
		memory-mlock stop-grpc-service-on-defrag txn-mode-write-with-shared-buffer`,
		Setting{Instead: "the store does not use bbolt; remove it"}},
	{"compaction-batch-limit compaction-sleep-interval",
		Setting{Instead: "all replicas compact in the same small steps; remove it"}},
	{"corrupt-check-time compact-hash-check-time initial-corrupt-check compact-hash-check-enabled",
		Setting{Accepts: []string{"true"},
			Instead: "replicas and frontends compare their state at every checkpoint; remove it"}},
	{"enable-lease-checkpoint enable-lease-checkpoint-persist",
		Setting{Accepts: []string{"true"}, Instead: "the expiry of a lease is always replicated; remove it"}},
	{"feature-gates downgrade-check-time v2-deprecation", Setting{Accepts: []string{"InitialCorruptCheck=true"},
		Instead: "application_version in cluster.toml selects the store's behavior; remove it"}},
	{`enable-v2 enable-v2v3 proxy proxy-dial-timeout proxy-failure-wait proxy-read-timeout proxy-refresh-interval
		proxy-write-timeout`, Setting{Accepts: []string{"off"}, Instead: "only the v3 API is served; remove it"}},

	{"logger", Setting{Accepts: []string{"zap"}, Instead: "use --log-format"}},
	{"metrics", Setting{Accepts: []string{"basic", "extensive"}, Instead: "all metrics are always served; remove it"}},
}

// All returns every setting.
func All() (all []Setting) {
	for _, row := range table {
		for _, row.Flag = range strings.Fields(row.flags) {
			all = append(all, row.Setting)
		}
	}
	return all
}

// find returns the setting of a flag. Until 3.7, etcd had many flags with the prefix "experimental-".
func find(flag string) (Setting, bool) {
	flag = strings.TrimPrefix(flag, "experimental-")
	for _, s := range All() {
		if s.Flag == flag {
			return s, true
		}
	}
	return Setting{}, false
}
