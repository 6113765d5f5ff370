package defs

import "strings"

// handling is what happens to a setting that differs from its default.
type handling int

const (
	named   handling = iota // the advice gives its equivalent
	applied                 // the advice gives its valid values
	refused                 // it changes the protocol between the daemon and its application
)

type setting struct {
	handling handling
	advice   string
	defaults []string
}

func node(key string) string    { return "set " + key + " in each node.toml" }
func cluster(key string) string { return "set " + key + " with prime change" }
func none(why string) string    { return "it has no equivalent, because " + why }

// table lists the settings of Prime 3.1 to 4.1 as NAME=DEFAULT, with | between the defaults of different versions.
// A formula or a network address is given as # and the CRC-32 of its text without spaces.
var table = []struct {
	handling      handling
	advice, names string
}{
	{applied, "a decimal number", `NUM_F NUM_K DELAY_ATTACK=0 RECON_ATTACK=0`},
	{applied, "0 to 86400 seconds", `DELAY_TARGET=0.02`},
	{applied, "a string", `REPLICA_IPC_PATH="/tmp/prime_replica" CLIENT_IPC_PATH="/tmp/prime_client"`},
	{refused, "", `CONFIDENTIAL=0 NUM_CLIENTS=150 UPDATE_SIZE=300 USE_IPC_CLIENT=1 CLIENTS_SIGN_UPDATES=1`},
	{named, cluster("limits.in_flight"), `MAX_PO_IN_FLIGHT=20`},
	{named, none("reconciliation always uses erasure codes"), `USE_ERASURE_CODES=0`},
	{named, cluster("limits.history"), `CATCHUP_HISTORY=10`},
	{named, cluster("limits.request_bytes"), `PRIME_MAX_PACKET_SIZE=32000 MAX_ACK_PARTS=#5eda3799`},
	{named, node("network.rate_bits"),
		`THROTTLE_OUTGOING_MESSAGES=0 MAX_OUTGOING_BANDWIDTH_TIMELY=100000000
		MAX_OUTGOING_BANDWIDTH_BOUNDED=100000000 MAX_TOKENS=900000 THROTTLE_SEND_SEC=0 THROTTLE_SEND_USEC=1000`},
	{named, node("network.recon_share"), `MAX_OUTGOING_BANDWIDTH_RECON=10000000`},
	{named, node("network.overlay"),
		`SPINES_PORT=8100 SPINES_EXT_PORT=8120 USE_SPINES_IPC=1 SPINES_MCAST_ADDR=#192baaa3 SPINES_PRIORITY=1
		SPINES_CONNECT_SEC=2 SPINES_CONNECT_USEC=0 SPINES_EXP_TIME_SEC=5 SPINES_EXP_TIME_USEC=0 SET_USE_SPINES`},
	{named, node("timing.propose"), `PRE_PREPARE_SEC=0 PRE_PREPARE_USEC=20000`},
	{named, node("timing.request"), `SEND_PO_REQUESTS_PERIODICALLY=0 PO_REQUEST_PERIOD=3`},
	{named, node("timing.ack"), `SEND_PO_ACKS_PERIODICALLY=1 PO_ACK_PERIOD=3`},
	{named, node("timing.summary"), `SEND_PO_ARU_PERIODICALLY=1 PO_ARU_PERIOD=3`},
	{named, node("timing.matrix"), `SEND_PROOF_MATRIX_PERIODICALLY=1 PROOF_MATRIX_PERIOD=3`},
	{named, node("timing.ack, timing.summary and timing.matrix"), `PO_PERIODICALLY_SEC=0 PO_PERIODICALLY_USEC=2000`},
	{named, node("timing.retransmit"),
		`SUSPECT_VC_SEC=0 SUSPECT_VC_USEC=500000 SUSPECT_NEW_LEADER_SEC=1 SUSPECT_NEW_LEADER_USEC=0
		RETRANS_PERIOD_SEC=2 RETRANS_PERIOD_USEC=0`},
	{named, node("timing.fetch"),
		`CATCHUP_MOVEON_SEC=0 CATCHUP_MOVEON_USEC=100000 CATCHUP_EPSILON_SEC=0 CATCHUP_EPSILON_USEC=20000`},
	{named, node("suspect.k_lat"), `VARIABILITY_KLAT=2.5`},
	{named, node("suspect.floor"), `MIN_RTT=0.008`},
	{named, node("suspect.check"), `SUSPECT_TAT_MEASURE_SEC=0 SUSPECT_TAT_MEASURE_USEC=20000`},
	{named, node("suspect.ping"),
		`SUSPECT_PING_SEC=0 SUSPECT_PING_USEC=500000 SUSPECT_TAT_UB_SEC=0 SUSPECT_TAT_UB_USEC=500000
		SUSPECT_SEND_TATM_SEC=0 SUSPECT_SEND_TATM_USEC=500000`},
	{named, node("queues.ingress_bytes"), `POLL_NON_LOW_PRIORITY_THRESHOLD=3000`},
	{named, "write each server as HOST:PORT in address.config",
		`PRIME_BOUNDED_SERVER_BASE_PORT=7200 PRIME_TIMELY_SERVER_BASE_PORT=7250 PRIME_RECON_SERVER_BASE_PORT=7300
		PRIME_SPINES_SERVER_BASE_PORT=7350`},
	{named, "the number of servers follows from NUM_F and NUM_K", `NUM_SERVERS=#a23db72e NUM_SERVER_SLOTS=#aebb8ac3`},
	{named, "there are at most 30 servers, and ./client adds 31 to its ID",
		`MAX_NUM_SERVERS=30 MAX_NUM_SERVER_SLOTS=#3994b87b`},
	{named, "the configuration manager is not supported; use prime change",
		`RECONF=1 CA_DRIVER_IPC_PATH="/tmp/ca_driver_ipc" CONF_SPINES_MCAST_ADDR=#ad2bb77a
		CONF_SPINES_MCAST_PORT=9900 CONF_MNGR_ADDR=#5561a24e|#8c19c374 CONFIGUATION_SPINES_PORT=8900
		CTRL_BASE_PORT=9580`},
	{named, "use prime status or the metrics", `PRINT_PROGRESS=1000 TAT_PRINT_THRESH=#3529bab6`},
	{named, "use ./client -c", `BENCHMARK_END_RUN`},
	{named, none("applications use only Unix sockets"), `PRIME_TCP_BASE_PORT=7102 PRIME_CLIENT_BASE_PORT=7400`},
	{named, none("each peer has its own link and queue"),
		`PRIME_BOUNDED_MCAST_PORT=7100 PRIME_TIMELY_MCAST_PORT=7101 USE_IP_MULTICAST=0 RANDOMIZE_SENDING=0`},
	{named, none("signature batches adapt to the load"),
		`SIG_MIN_SEC=0 SIG_MIN_USEC=1000 SIG_MAX_SEC=0 SIG_MAX_USEC=5000 SIG_THRESHOLD=64 MAX_MERKLE_DIGESTS=6`},
	{named, none("catch-up starts at once"),
		`CATCHUP_REQUEST_PERIODICALLY_SEC=10 CATCHUP_REQUEST_PERIODICALLY_USEC=0 CATCHUP_PERIOD_SEC=2
		CATCHUP_PERIOD_USEC=0`},
	{named, none("recovery and resets have no timer settings"),
		`RECOVERY_PERIOD_SEC=10 RECOVERY_PERIOD_USEC=0 RECOVERY_UPDATE_TIMESTAMP_SEC=4
		RECOVERY_UPDATE_TIMESTAMP_USEC=0 SYSTEM_RESET_TIMEOUT_SEC=10 SYSTEM_RESET_TIMEOUT_USEC=0
		SYSTEM_RESET_MIN_WAIT_SEC=2 SYSTEM_RESET_MIN_WAIT_USEC=0`},
	{named, none("the traffic classes are fixed"),
		`NUM_TRAFFIC_CLASSES=3 TIMELY_TRAFFIC_CLASS=0 BOUNDED_TRAFFIC_CLASS=1 RECON_TRAFFIC_CLASS=2`},
	{named, none("it is internal to the C daemon"),
		`FALSE=0 TRUE=1 NET_CLIENT_PROGRAM_TYPE=1 NET_SERVER_PROGRAM_TYPE=2 NM_PROGRAM_TYPE=3 BROADCAST=0
		NUM_CLIENT_SLOTS=#b7d6133d DEST=0 TIMELINESS=1`},
}

var settings = func() map[string]setting {
	all := map[string]setting{}
	for _, row := range table {
		for entry := range strings.FieldsSeq(row.names) {
			parts := strings.FieldsFunc(entry, func(r rune) bool { return r == '=' || r == '|' })
			all[parts[0]] = setting{row.handling, row.advice, parts[1:]}
		}
	}
	return all
}()
