package admin

import (
	"slices"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/server/node"
)

// metrics are all metrics of a replica: the only list of them. Peers are r1..rn.
var metrics = []metric{
	{"prime_ready", "Whether the replica is in order and not behind, as /readyz says.", gauge, nil,
		func(s *sample) { s.putIf(len(readiness(s.Status)) == 0) }},
	{"prime_state", "The replica's state: 1 for the one that it is in.", gauge, []string{"state"}, func(s *sample) {
		for _, word := range states {
			s.putIf(word == state(s.Status), word)
		}
	}},
	{"prime_build_info", "The program's version and the revision of its source: always 1.", gauge,
		[]string{"version", "revision"}, func(s *sample) { s.put(1, s.Version, s.Revision) }},
	{"prime_excluded", "Whether the others order nothing that this replica introduces; its status says why.",
		gauge, nil,
		func(s *sample) { s.putIf(s.Excluded != "") }},

	{"prime_view", "Number of the view: of the leaders so far.", gauge, nil, func(s *sample) { s.put(float64(s.View)) }},
	{"prime_leader", "Id of the replica that leads the view.", gauge, nil, func(s *sample) { s.put(float64(s.Leader)) }},
	{"prime_view_changes_total", "Views that this replica has installed since it started.", counter, nil,
		func(s *sample) { s.put(float64(s.ViewChanges)) }},
	{"prime_leader_turnaround_seconds", "How long the leader takes to answer, as a quorum sees it.", gauge, nil,
		func(s *sample) { s.put(s.Judgement.TurnaroundMS / 1e3) }},
	{"prime_leader_turnaround_limit_seconds",
		"Turnaround above which this replica votes to replace the leader; absent until known.",
		gauge, nil, func(s *sample) {
			if limit := s.Judgement.LimitMS; limit != nil {
				s.put(*limit / 1e3)
			}
		}},
	{"prime_standstill_seconds_total", "Time for which this replica itself stood still.", counter, nil,
		func(s *sample) { s.put(s.Judgement.StalledMS / 1e3) }},

	{"prime_epoch", "Number of the cluster's configuration, which rises with each change.", gauge, nil,
		func(s *sample) { s.put(float64(s.Epoch)) }},
	{"prime_executed_updates_total", "Updates executed since the replica's start, of all replicas' clients.", counter, nil,
		func(s *sample) { s.put(float64(s.Updates.Executed)) }},
	{"prime_update_duration_seconds",
		"How long updates of this replica's own clients took, from when it accepted them until it had executed them.",
		0, nil, func(s *sample) { s.putTimes(s.Updates.Times, s.Updates.Nanos) }},
	{"prime_update_bound_seconds",
		"How long an update may take while neither view nor epoch changes, by what the replica has measured; " +
			"absent until known.", gauge, nil, func(s *sample) {
			if bound := s.Updates.BoundMS; bound != nil {
				s.put(*bound / 1e3)
			}
		}},
	{"prime_executed_ordinals_total", "Ordinals executed since the first one of the epoch.", counter, nil,
		func(s *sample) { s.put(float64(s.Executed)) }},
	{"prime_delivered_records_total", "Records given to the application since the first one of the epoch.", counter, nil,
		func(s *sample) { s.put(float64(s.Delivered)) }},
	{"prime_behind_ordinals", "Ordinals that others are known to have executed and this replica has not.", gauge, nil,
		func(s *sample) { s.put(float64(behind(s.Status))) }},
	{"prime_behind_limit_ordinals", "Ordinals behind the others above which this replica is not in order.", gauge, nil,
		func(s *sample) { s.put(float64(s.Ages.BehindOrdinals)) }},
	{"prime_submitted_updates_total", "Updates of this replica's own clients that it accepted.", counter, nil,
		func(s *sample) { s.put(float64(s.Counters.Submitted)) }},
	{"prime_overloaded_updates_total", "Updates of own clients that were refused because a queue was full.", counter, nil,
		func(s *sample) { s.put(float64(s.Counters.Overloaded)) }},
	{"prime_sessions", "Sessions of clients that are remembered.", gauge, nil,
		func(s *sample) { s.put(float64(s.Sessions)) }},
	{"prime_core_step_duration_seconds", "How long steps of the protocol core took.", 0, nil,
		func(s *sample) { s.putTimes(s.Counters.StepTimes, s.Counters.StepNanos) }},

	{"prime_log_size_bytes", "Size of the log; absent if the replica is ephemeral.", gauge, nil, func(s *sample) {
		if s.Storage.MaxBytes > 0 {
			s.put(float64(s.Storage.LogBytes))
		}
	}},
	{"prime_log_limit_bytes", "Size of the log at which the replica stops; absent if it is ephemeral.", gauge, nil,
		func(s *sample) {
			if s.Storage.MaxBytes > 0 {
				s.put(float64(s.Storage.MaxBytes))
			}
		}},
	{"prime_log_commit_duration_seconds", "How long the disk took to make the log durable.", 0, nil, func(s *sample) {
		if s.Storage.MaxBytes > 0 {
			s.putTimes(s.Ages.Commits.Times, s.Ages.Commits.Nanos)
		}
	}},
	{"prime_checkpoint_stable_timestamp_seconds",
		"When a checkpoint became stable last; the replica's start if none has since; absent if none is " +
			"ever made.", gauge, nil, func(s *sample) {
			if s.Ages.Stable > 0 {
				s.put(s.Ages.Stable)
			}
		}},
	{"prime_checkpoints_made_total", "Checkpoints that this replica made.", counter, nil,
		func(s *sample) { s.put(float64(s.Checkpoints.Made)) }},
	{"prime_checkpoints_skipped_total", "Checkpoints that were due and not made.", counter, nil,
		func(s *sample) { s.put(float64(s.Checkpoints.Skipped)) }},
	{"prime_checkpoint_size_bytes", "Size of the last checkpoint made.", gauge, nil,
		func(s *sample) { s.put(float64(s.Checkpoints.Bytes)) }},
	{"prime_checkpoint_duration_seconds", "How long the last checkpoint took to be written.", gauge, nil,
		func(s *sample) { s.put(float64(s.Checkpoints.LastMS) / 1e3) }},
	{"prime_state_transfers_total", "Times that this replica went on after a checkpoint of others.", counter, nil,
		func(s *sample) { s.put(float64(s.Checkpoints.Jumps)) }},

	{"prime_application_backlog_bytes", "Records that the application has not taken.", gauge, nil,
		func(s *sample) { s.put(float64(s.Application.BacklogBytes)) }},
	{"prime_application_backlog_limit_bytes", "Backlog of the application above which own clients' updates are refused.",
		gauge, nil,
		func(s *sample) { s.put(float64(s.Ages.DeliverBytes)) }},
	{"prime_queue_bytes", "What waits inside the replica.", gauge, []string{"queue"}, func(s *sample) {
		s.put(float64(s.Queues.SubmitBytes), "submit")
		s.put(float64(s.Queues.IngressBytes), "ingress")
		s.put(float64(s.Queues.DeliverBytes), "deliver")
		s.put(float64(s.Queues.ReplyBytes), "reply")
	}},
	{"prime_memory_limit_bytes", "Memory at which the system ends this process; absent if unknown.", gauge, nil,
		func(s *sample) {
			if limit := memoryLimit(s.machine); limit > 0 {
				s.put(float64(limit))
			}
		}},

	{"prime_trouble", "What the replica lacks of the machine around it: 1 for each trouble that there is.", gauge,
		[]string{"trouble"}, func(s *sample) {
			for _, t := range s.Troubles {
				s.put(1, t.Name)
			}
		}},
	{"prime_connected_replicas", "Replicas that this one is connected to, itself included.", gauge, nil,
		func(s *sample) { s.put(float64(s.Connected)) }},
	{"prime_quorum_replicas", "Replicas that have to be connected for anything to be ordered.", gauge, nil,
		func(s *sample) { s.put(float64(s.Ages.Quorum)) }},
	{"prime_peer_connected", "Whether this replica is connected to the peer.", gauge, peerLabel,
		eachPeer(func(s *sample, i int, name string) { s.putIf(s.Peers[i].Connected, name) })},
	{"prime_peer_datagrams", "Whether the link to the peer uses datagrams; otherwise it uses TLS.", gauge, peerLabel,
		eachPeer(func(s *sample, i int, name string) { s.putIf(s.Peers[i].Datagrams, name) })},
	{"prime_peer_convicted", "Whether the peer has been proven faulty.", gauge, peerLabel,
		eachPeer(func(s *sample, i int, name string) { s.putIf(slices.Contains(s.Blacklist, s.Peers[i].ID), name) })},
	{"prime_peer_clock_lead_seconds",
		"How far the peer's calendar clock is ahead of this replica's; behind if negative; absent until known.",
		gauge, peerLabel, func(s *sample) {
			for _, c := range s.Ages.Clocks {
				s.put(c.LeadS, peerName(c.Peer))
			}
		}},
	{"prime_ordered_time_lead_seconds",
		"How far ordered time is ahead of this replica's clock; negative if this clock is ahead; near 0 if they agree.",
		gauge, nil, func(s *sample) { s.put(s.Ages.OrderedLeadS) }},
	{"prime_peer_round_trip_seconds", "Round trip of urgent datagrams; absent if unknown.", gauge, peerLabel,
		eachPeer(func(s *sample, i int, name string) {
			if ms := s.Peers[i].RoundTrip; ms > 0 {
				s.put(ms/1e3, name)
			}
		})},
	{"prime_peer_sent_bytes_total", "Bytes sent to the peer, by class of traffic.", counter, []string{"peer", "class"},
		eachPeer(func(s *sample, i int, name string) {
			for class, bytes := range s.Peers[i].SentByClass {
				s.put(float64(bytes), name, wire.Class(class+1).String())
			}
		})},
	{"prime_peer_received_bytes_total", "Bytes received from the peer.", counter, peerLabel,
		eachPeer(func(s *sample, i int, name string) { s.put(float64(s.Peers[i].RecvBytes), name) })},
	{"prime_peer_dropped_frames_total", "Messages to the peer that did not fit its queue.", counter, peerLabel,
		eachPeer(func(s *sample, i int, name string) { s.put(float64(s.Peers[i].Dropped), name) })},
	{"prime_peer_lost_packets_total", "Datagrams that the peer missed.", counter, peerLabel,
		eachPeer(func(s *sample, i int, name string) { s.put(float64(s.Peers[i].Lost), name) })},
	{"prime_peer_refused_messages_total", "Messages of the peer that were refused before the protocol core saw them.",
		counter,
		[]string{"peer", "reason"}, func(s *sample) { s.putDrops(s.Counters.Refused) }},
	{"prime_peer_ignored_messages_total", "Messages of the peer that the protocol core ignored; some always are.", counter,
		[]string{"peer", "reason"}, func(s *sample) { s.putDrops(s.Counters.Ignored) }},
}

var peerLabel = []string{"peer"}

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
