// Package experiment measures throughput and latency in virtual time, with emulated links
// and a model of CPU time. It steps the protocol cores directly, without a host or a disk, so it does not model the
// write-ahead log.
package experiment
