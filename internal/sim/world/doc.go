// Package world implements sim.Run: a cluster that runs for some seconds of virtual time, first with injected faults
// and then on a stable network. One such run is called a world; the comments call its fault phase the storm, and its
// stable phase the calm.
//
// A seed is first expanded into a plan (swarm.go, workload.go), which is then executed (world.go, cluster.go, steps.go,
// disk.go). The checkers keep their own record of every signed message (ledger.go), and verify against it that the
// replicas agree (safety.go), never contradict themselves (promises.go), change views correctly (views.go), converge
// (calm.go) and meet the latency bound (bound.go, serve.go).
//
// # The bounded explorer
//
// TestExplore enumerates every run that deviates from one fixed schedule at most twice. It is a bounded test, not a
// proof. The cluster has three correct, durable replicas and a Byzantine one, with the real core, host and write-ahead
// log. Every message takes 1 ms, and a commit is instant. At a choice point, which is an arrival or the end of a
// commit:
//   - a message is lost, or arrives 12 ms late, so that a whole ordinal or view change can overtake it;
//   - a replica loses power before or after the commit reaches the disk, and restarts at once;
//   - the Byzantine replica sends a validly signed false variant of its message, or as leader votes against itself.
//
// Each exploration begins in one of startStates, which cover normal ordering, early votes, and first and second view
// changes. Besides the checks above, every restart must succeed and restore all durable state. A submitted update must
// execute before any retransmission, or within eight intervals after a restart or a loss between correct replicas.
//
// "make explore" tries one deviation at every choice point, and two among the first 60; "make test-all" among the first
// 30 and 4. A violation prints the run's deviations and a trace. The first command also requires the explorer to detect
// the planted bugs in internal/sim/explore_test.go.
//
// The explorer does not cover other delays, larger clusters, earlier protocol versions, checkpoints, reconfigurations,
// or faults in the messages that only measure round trips, turnaround times and clocks.
package world
