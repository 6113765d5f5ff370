// Package kernel provides the deterministic environment of every simulation: the event queue that orders virtual time,
// a network that delays, loses and partitions, drifting clocks, random draws, and a checksum that stands in for
// signatures. It knows nothing about replicas.
//
// A seed must always give the same run. Changing the number or the order of random draws changes every run, and
// invalidates the regression seeds.
package kernel
