// Package world implements sim.Run: a cluster that runs for some seconds of virtual time, first with injected faults
// and then on a stable network. One such run is called a world; the comments call its fault phase the storm, and its
// stable phase the calm.
//
// A seed is first expanded into a plan (swarm.go, workload.go), which is then executed (world.go, cluster.go, steps.go,
// disk.go). The checkers keep their own record of every signed message (ledger.go), and verify against it that the
// replicas agree (safety.go), never contradict themselves (promises.go), change views correctly (views.go), converge
// (calm.go) and meet the latency bound (bound.go, serve.go).
//
// The tests of this package include the bounded explorer; see docs/internals/explorer.md.
package world
