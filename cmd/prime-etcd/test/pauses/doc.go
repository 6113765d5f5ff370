// Package pauses tests that etcd clients do not notice the procedures of docs/etcd/operations.md. Whole replicas,
// frontends and clients run in virtual time, with a round trip of 200 ms between any two replicas or frontends.
package pauses
