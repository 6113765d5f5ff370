// Package pauses tests that etcd clients do not notice the procedures of docs/etcd/operate.md. Whole replicas,
// frontends and clients run in virtual time, with a round trip of 200 ms between any two replicas or frontends.
// The same fixture tests the latency of puts, and leases under attack, with shorter round trips.
package pauses
