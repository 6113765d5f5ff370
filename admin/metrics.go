package admin

import (
	"slices"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/internal/sys/memlimit"
)

// metrics are all metrics of a replica: the only list of them. Peers are r1..rn. Each is read from Status at a
// scrape, so there is no second set of counters that could differ.
var metrics = []metric{
	{"prime_ready", "1 if /readyz reports the replica as ready.", gauge, nil,
		func(s *sample) { s.putIf(len(readiness(s.Status)) == 0) }},
	{"prime_health", "1 for the replica's current condition.", gauge, []string{"condition"}, func(s *sample) {
		current := assess(s.Status).Condition
		for _, c := range monitor.Conditions {
			s.putIf(c == current, string(c))
		}
	}},
	{"prime_may_fail_replicas", "How many more replicas may fail; -1 without a quorum.", gauge, nil,
		func(s *sample) { s.put(float64(assess(s.Status).MayFail)) }},
	{"prime_unfinished_work_seconds", "Age of the oldest unfinished work of each kind.", gauge, []string{"work"},
		func(s *sample) {
			s.put(s.Work.LogS, "log")
			s.put(s.Work.FileS, "file")
			s.put(s.Work.CheckpointS, "checkpoint")
			s.put(s.Work.CallS, "call")
			s.put(s.Work.BacklogS, "backlog")
			s.put(s.Work.UpdatesS, "updates")
		}},
	{"prime_state", "1 for the replica's current state.", gauge, []string{"state"}, func(s *sample) {
		for _, word := range states {
			s.putIf(word == state(s.Status), word)
		}
	}},
	{"prime_build_info", "Version and source revision; always 1.", gauge, []string{"version", "revision"},
		func(s *sample) { s.put(1, s.Version, s.Revision) }},
	{"prime_excluded", "1 if the other replicas refuse to order this replica's updates.", gauge, nil,
		func(s *sample) { s.putIf(s.Excluded != "") }},

	{"prime_view", "Current view number.", gauge, nil,
		func(s *sample) { s.put(float64(s.View)) }},
	{"prime_leader", "Id of the current leader.", gauge, nil,
		func(s *sample) { s.put(float64(s.Leader)) }},
	{"prime_view_changes_total", "Views installed since the start or the last epoch change.", counter, nil,
		func(s *sample) { s.put(float64(s.ViewChanges)) }},
	{"prime_leader_turnaround_seconds", "Leader's turnaround time, as measured by a quorum.", gauge, nil,
		func(s *sample) { s.put(s.Judgement.TurnaroundMS / 1e3) }},
	{"prime_leader_turnaround_limit_seconds",
		"Turnaround time above which this replica suspects the leader; absent until known.",
		gauge, nil, func(s *sample) {
			if limit := s.Judgement.LimitMS; limit != nil {
				s.put(*limit / 1e3)
			}
		}},
	{"prime_standstill_seconds_total", "Time for which this replica's process was paused.", counter, nil,
		func(s *sample) { s.put(s.Judgement.StalledMS / 1e3) }},

	{"prime_epoch", "Current epoch (configuration number).", gauge, nil,
		func(s *sample) { s.put(float64(s.Epoch)) }},
	{"prime_executed_updates_total", "Updates of all clients executed since the start.", counter, nil,
		func(s *sample) { s.put(float64(s.Updates.Executed)) }},
	{"prime_update_duration_seconds", "Time from accepting a local client's update to executing it.", 0, nil,
		func(s *sample) { s.putTimes(s.Updates.Times, s.Updates.Nanos) }},
	{"prime_call_duration_seconds", "Time from an update's arrival to its execution, including admission.", 0, nil,
		func(s *sample) { s.putTimes(s.Updates.Calls.Times, s.Updates.Calls.Nanos) }},
	{"prime_update_bound_seconds", "Latency bound while view and epoch are stable; absent until known.", gauge, nil,
		func(s *sample) {
			if bound := s.Updates.BoundMS; bound != nil {
				s.put(*bound / 1e3)
			}
		}},
	{"prime_executed_ordinals_total", "Last executed ordinal.", counter, nil,
		func(s *sample) { s.put(float64(s.Executed)) }},
	{"prime_delivered_records_total", "Records delivered to the application.", counter, nil,
		func(s *sample) { s.put(float64(s.Delivered)) }},
	{"prime_behind_ordinals", "Ordinals by which this replica lags behind its peers.", gauge, nil,
		func(s *sample) { s.put(float64(behind(s.Status))) }},
	{"prime_behind_limit_ordinals", "Lag above which this replica is not ready.", gauge, nil,
		func(s *sample) { s.put(float64(s.Ages.BehindOrdinals)) }},
	{"prime_submitted_updates_total", "Updates accepted from local clients.", counter, nil,
		func(s *sample) { s.put(float64(s.Counters.Submitted)) }},
	{"prime_overloaded_updates_total", "Updates of local clients refused because of overload.", counter, nil,
		func(s *sample) { s.put(float64(s.Counters.Overloaded)) }},
	{"prime_sessions", "Client sessions in the session table.", gauge, nil,
		func(s *sample) { s.put(float64(s.Sessions)) }},
	{"prime_core_step_duration_seconds", "Duration of protocol core steps.", 0, nil,
		func(s *sample) { s.putTimes(s.Counters.StepTimes, s.Counters.StepNanos) }},

	{"prime_log_size_bytes", "WAL size; absent if ephemeral.", gauge, nil, func(s *sample) {
		if s.Storage.MaxBytes > 0 {
			s.put(float64(s.Storage.LogBytes))
		}
	}},
	{"prime_log_limit_bytes", "WAL size limit (storage.max_bytes); absent if ephemeral.", gauge, nil,
		func(s *sample) {
			if s.Storage.MaxBytes > 0 {
				s.put(float64(s.Storage.MaxBytes))
			}
		}},
	{"prime_log_commit_duration_seconds", "Duration of WAL commits to disk.", 0, nil, func(s *sample) {
		if s.Storage.MaxBytes > 0 {
			s.putTimes(s.Ages.Commits.Times, s.Ages.Commits.Nanos)
		}
	}},
	{"prime_checkpoint_stable_timestamp_seconds",
		"Time of the last stable checkpoint, or else of the start or epoch change; absent without checkpoints.",
		gauge, nil, func(s *sample) {
			if s.Ages.Stable > 0 {
				s.put(s.Ages.Stable)
			}
		}},
	{"prime_checkpoints_made_total", "Checkpoints created.", counter, nil,
		func(s *sample) { s.put(float64(s.Checkpoints.Made)) }},
	{"prime_checkpoints_skipped_total", "Checkpoints that were due but skipped.", counter, nil,
		func(s *sample) { s.put(float64(s.Checkpoints.Skipped)) }},
	{"prime_checkpoint_size_bytes", "Size of the last checkpoint.", gauge, nil,
		func(s *sample) { s.put(float64(s.Checkpoints.Bytes)) }},
	{"prime_checkpoint_duration_seconds", "Time taken to write the last checkpoint.", gauge, nil,
		func(s *sample) { s.put(float64(s.Checkpoints.LastMS) / 1e3) }},
	{"prime_state_transfers_total", "Checkpoints installed from peers.", counter, nil,
		func(s *sample) { s.put(float64(s.Checkpoints.Jumps)) }},
	{"prime_state_transfer_bytes", "Stored and total bytes of the checkpoint being fetched; absent without a transfer.",
		gauge, []string{"part"}, func(s *sample) {
			if s.Transfer.Active() {
				s.put(float64(s.Transfer.Stored), "stored")
				s.put(float64(s.Transfer.Size), "total")
			}
		}},
	{"prime_state_transfer_received_bytes_total", "Bytes of checkpoints received from peers.", counter, nil,
		func(s *sample) { s.put(float64(s.Transfer.Total)) }},
	{"prime_state_transfer_remaining_seconds", "Estimated time until the transfer's phase ends; absent if unknown.",
		gauge, nil, func(s *sample) {
			if s.Transfer.LeftS > 0 {
				s.put(s.Transfer.LeftS)
			}
		}},

	{"prime_admission_wait_seconds", "Wait of the oldest update that has not been admitted.", gauge, nil,
		func(s *sample) { s.put(s.Admission.WaitS) }},
	{"prime_admission_waited_seconds_total", "Time that admitted updates have waited.", counter, nil,
		func(s *sample) { s.put(s.Admission.WaitedS) }},
	{"prime_admission_bottleneck", "1 for the bottleneck of an overload; absent without one.", gauge,
		[]string{"bottleneck"}, func(s *sample) {
			if s.Admission.Bottleneck != "" {
				s.put(1, s.Admission.Bottleneck)
			}
		}},
	{"prime_application_call_seconds", "Duration of the application's finished calls: deliver, query, snapshot, restore.",
		0, []string{"call"}, func(s *sample) {
			for call, l := range s.Updates.Application {
				s.putTimes(l.Times, l.Nanos, call)
			}
		}},
	{"prime_application_version", "Application version of the epoch.", gauge, nil,
		func(s *sample) { s.put(float64(s.Application.Version)) }},
	{"prime_database_schema", "Last applied migration, or -1, if reported.", gauge, nil,
		func(s *sample) {
			if d := s.Application.Database; d != nil {
				s.put(float64(d.Schema))
			}
		}},
	{"prime_database_size_bytes", "Size of the database, if reported.", gauge, nil,
		func(s *sample) {
			if d := s.Application.Database; d != nil {
				s.put(float64(d.Bytes))
			}
		}},
	{"prime_database_unconverted_bytes", "Remaining bytes of a conversion.", gauge, nil,
		func(s *sample) {
			if d := s.Application.Database; d != nil {
				s.put(float64(d.ConversionBytes - d.ConvertedBytes))
			}
		}},
	{"prime_application_backlog_bytes", "Size of records waiting for the application.", gauge, nil,
		func(s *sample) { s.put(float64(s.Application.BacklogBytes)) }},
	{"prime_application_backlog_limit_bytes", "Backlog above which local clients' updates are refused.", gauge, nil,
		func(s *sample) { s.put(float64(s.Ages.DeliverBytes)) }},
	{"prime_queue_bytes", "Size of each internal queue.", gauge, []string{"queue"}, func(s *sample) {
		s.put(float64(s.Queues.SubmitBytes), "submit")
		s.put(float64(s.Queues.IngressBytes), "ingress")
		s.put(float64(s.Queues.DeliverBytes), "deliver")
		s.put(float64(s.Queues.ReplyBytes), "reply")
	}},
	{"prime_memory_limit_bytes", "Memory available to the process; absent if unknown.", gauge, nil, func(s *sample) {
		if limit := memlimit.Available(s.machine); limit > 0 {
			s.put(float64(limit))
		}
	}},
	{"prime_memory_used_bytes", "Resident memory without mapped files; absent if unknown.", gauge, nil, func(s *sample) {
		if used := memlimit.Used(s.machine); used > 0 {
			s.put(float64(used))
		}
	}},
	{"prime_connections", "Open connections that count against each limit.", gauge, kindLabel,
		eachLimit(func(c health.Connections) float64 { return float64(c.Open) })},
	{"prime_connections_limit", "Maximum number of connections.", gauge, kindLabel,
		eachLimit(func(c health.Connections) float64 { return float64(c.Limit) })},
	{"prime_connections_refused_total", "Connections refused at a limit, or closed to admit another.", counter, kindLabel,
		eachLimit(func(c health.Connections) float64 { return float64(c.Refused) })},

	{"prime_trouble", "1 for each active health warning.", gauge, []string{"trouble"}, func(s *sample) {
		for _, t := range s.Troubles {
			s.put(1, t.Name)
		}
	}},
	{"prime_states_differ", "1 while application states differ, with the groups of replicas that agree.", gauge,
		[]string{"groups"}, func(s *sample) {
			if s.Votes != nil && s.Votes.Differ {
				s.put(1, s.Votes.GroupsText())
			}
		}},
	{"prime_connected_replicas", "Connected replicas, including this one.", gauge, nil,
		func(s *sample) { s.put(float64(s.Connected)) }},
	{"prime_quorum_replicas", "Replicas needed for a quorum.", gauge, nil,
		func(s *sample) { s.put(float64(s.Ages.Quorum)) }},
	{"prime_peer_connected", "1 if the peer is connected.", gauge, peerLabel,
		eachPeer(func(s *sample, i int, name string) { s.putIf(s.Peers[i].Connected, name) })},
	{"prime_peer_datagrams", "1 if the link uses datagrams, 0 if it uses TLS.", gauge, peerLabel,
		eachPeer(func(s *sample, i int, name string) { s.putIf(s.Peers[i].Datagrams, name) })},
	{"prime_peer_convicted", "1 if the peer has been proven faulty.", gauge, peerLabel,
		eachPeer(func(s *sample, i int, name string) { s.putIf(slices.Contains(s.Blacklist, s.Peers[i].ID), name) })},
	{"prime_origin_paced", "1 while rate limits delay the origin's requests.", gauge, []string{"origin"},
		func(s *sample) {
			for _, lane := range s.Lanes {
				s.putIf(lane.Paced, peerName(lane.Origin))
			}
		}},
	{"prime_peer_clock_lead_seconds", "Peer's clock minus the local clock; absent until known.", gauge, peerLabel,
		func(s *sample) {
			for _, c := range s.Ages.Clocks {
				s.put(c.LeadS, peerName(c.Peer))
			}
		}},
	{"prime_ordered_time_lead_seconds", "Ordered time minus the local clock; near 0 if they agree.", gauge, nil,
		func(s *sample) { s.put(s.Ages.OrderedLeadS) }},
	{"prime_peer_round_trip_seconds", "Round-trip time of high-priority UDP; absent if unknown.", gauge, peerLabel,
		eachPeer(func(s *sample, i int, name string) {
			if ms := s.Peers[i].RoundTrip; ms > 0 {
				s.put(ms/1e3, name)
			}
		})},
	{"prime_peer_sent_bytes_total", "Bytes sent, by traffic class.", counter, []string{"peer", "class"},
		eachPeer(func(s *sample, i int, name string) {
			for class, bytes := range s.Peers[i].SentByClass {
				s.put(float64(bytes), name, wire.Class(class+1).String())
			}
		})},
	{"prime_peer_received_bytes_total", "Bytes received.", counter, peerLabel,
		eachPeer(func(s *sample, i int, name string) { s.put(float64(s.Peers[i].RecvBytes), name) })},
	{"prime_peer_dropped_frames_total", "Messages that expired or found the send queue full.", counter, peerLabel,
		eachPeer(func(s *sample, i int, name string) { s.put(float64(s.Peers[i].Dropped), name) })},
	{"prime_peer_lost_packets_total", "Datagrams lost in transit to the peer.", counter, peerLabel,
		eachPeer(func(s *sample, i int, name string) { s.put(float64(s.Peers[i].Lost), name) })},
	{"prime_peer_refused_messages_total", "Messages rejected before reaching the protocol core.",
		counter, []string{"peer", "reason"},
		func(s *sample) { s.putDrops(s.Counters.Refused) }},
	{"prime_peer_ignored_messages_total", "Messages ignored by the protocol core; some are normal.",
		counter, []string{"peer", "reason"},
		func(s *sample) { s.putDrops(s.Counters.Ignored) }},
}

var peerLabel, kindLabel = []string{"peer"}, []string{"kind"}

// eachLimit reads a metric of every connection limit.
func eachLimit(read func(health.Connections) float64) func(*sample) {
	return func(s *sample) {
		for _, c := range s.Connections {
			s.put(read(c), c.Kind)
		}
	}
}

// peerName is a replica as people know it.
func peerName(id int) string { return group.ID(id).String() }

// eachPeer reads a metric of every peer.
func eachPeer(read func(s *sample, i int, name string)) func(*sample) {
	return func(s *sample) {
		for i := range s.Peers {
			read(s, i, peerName(s.Peers[i].ID))
		}
	}
}

// putDrops gives messages that were dropped.
func (s *sample) putDrops(drops []node.Drop) {
	for _, d := range drops {
		s.put(float64(d.Count), peerName(d.Peer), d.Reason)
	}
}
