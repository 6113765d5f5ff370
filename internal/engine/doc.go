// Package engine is the group that makes a whole replica of the consensus core, still without I/O (layer 3). The group
// server runs it on real disks and sockets, and the simulator runs the same code on simulated ones.
//
// Start at host/host.go. A host steps the core and holds back its output until the write-ahead log is synced. Package
// wal encodes and replays that log, rules selects the core for a protocol version, and jobs does the core's expensive
// computations. Package membership decides how a replica joins and leaves epochs and whether it has lost state.
// Package bound computes the latency bound.
package engine
