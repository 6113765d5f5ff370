// Package latency checks the latency bound that users see (prime sim --bound). Its replicas are durable, have the
// limits and presets of a new cluster, and run on the limited links and CPUs of package cluster. f of them are
// Byzantine, and follow a strategy of package shape.
//
// Run simulates one seed, and Search looks for the strategy with the longest wait. The limits of the checker depend on
// the plan (plan.go) and never on a measurement, so an attack cannot raise them.
// See docs/internals/latency-simulation.md.
package latency
