// Package prime embeds a replica of a Byzantine fault tolerant replicated state machine in a program. The replicas of a
// cluster deliver client updates to their applications in the same order, even if some replicas are compromised. It
// implements the Prime protocol (Amir, Coan, Kirsch and Lane, "Prime: Byzantine Replication Under Attack", IEEE TDSC
// 2011) and its extension to recovery (SRDS 2014).
//
// # Getting started
//
// Create a cluster with the command prime init. Then run each replica with your [app.Application], through
// service.Main or, inside a larger program, like this:
//
//	cfg, err := prime.LoadConfig("cluster/r1") // the replica's data directory
//	...
//	r, err := prime.Open(cfg, application)
//	...
//	defer r.Close()
//	<-r.Done() // r.Err says why the replica stopped
//
// Submit updates with package client. docs/tutorial.md builds a whole service, and docs/develop/go.md is the guide.
//
// # Packages
//
// Most programs need the first four:
//
//	service     run a replica as a server program
//	app         implement the application: begin with Application and Snapshotter
//	client      submit updates and queries
//	primetest   start a cluster in a test, with crashes, partitions and Byzantine replicas
//
//	prime       embed a replica in a program
//	app/remote  run the application in a separate process
//	follow      keep a verified copy of the state outside the cluster
//	api         use a replica, a client or a follower through one interface
//	receipt     prove results to third parties
//	config      create and read configuration files
//	manage      reconfigure, back up and restore a cluster
//	admin       serve metrics and health checks
//	apptest     check that an application is deterministic
//	sim         run an application in a simulated cluster
//
// Packages storage, transport and threshold are for replacing parts of a replica.
//
// # Guarantees
//
// A cluster has n = 3f + 2k + 1 replicas. While at most f are Byzantine, and at most k others are down or unreachable:
//
//   - Agreement: correct replicas deliver the same records in the same order. One may lag behind another.
//   - Validity: applications get only updates that a listed client has signed, unless the cluster's settings opt out
//     of that; see [config.Cluster.Secure].
//   - At most once: an update, identified by its client and sequence number, has at most one record.
//   - Bounded latency: while the network is stable, the updates of correct replicas are ordered within a known bound.
//     A leader that is slower than a correct one could be is replaced.
//
// Every ordinal has at least one record, a no-op if it orders nothing, so an application can check that it missed none.
//
// # Restarts
//
// By default a replica keeps a write-ahead log (WAL) in its data directory, and recovers from it after a crash. If the
// application is an [app.Snapshotter], checkpoints truncate the WAL. A restart restores the newest checkpoint for which
// the WAL also has a snapshot of the protocol state, and delivers the later records again. That is not always the
// newest checkpoint. An application without snapshots receives all records again.
//
// A replica without a WAL (config.StorageEphemeral) no longer knows what it signed after a restart. From rules 7 on, it
// gets a new key and the state from a running quorum; otherwise see [ErrFolderUsed].
//
// # Updates and reads
//
// Programs submit with package client, which accepts a result when f+1 replicas agree on it. In a cluster from
// prime init --replicas-submit, [Replica.Submit] submits in one replica's name, and returns that replica's result.
//
// [Replica.Query] is a linearizable read, and so is a direct read of the application's state after [Replica.Barrier].
// Package follow offers the same outside the cluster, and client.Client.Query to a program without an application.
//
// [Replica.Status] and [Replica.Events] report the leader, the epoch, the quorum, lag, and faulty peers.
//
// docs/operate/upgrade.md#compatibility says which names later releases keep.
package prime
