// Package lab is the group for experiments with real processes. Only commands and tests may import it.
//
// Start at procs, which runs a cluster as processes on one machine. Package bench generates load and measures it,
// scenario parses and evaluates the fault scripts of prime lab, and chart draws figures. See docs/internals/lab.md.
// Tests build programs and run processes with proctest.
// Package testcluster runs a cluster inside a test's process, and outcomecheck checks what its callers are told.
// Package machine gives its replicas CPUs and disks that take virtual time, and dialcount counts connections.
// The directories storage and transport have the conformance suites and the simulated networks.
package lab
