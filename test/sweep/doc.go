// Package sweep runs whole clusters in virtual time, and injects a fault at each file operation in turn.
//
// The replicas come from prime.Open, and run with a client, a follower and package manage inside testing/synctest, on
// the in-memory disks and network of packages memfs and memnet. docs/internals/sweep.md describes the scenarios and
// checks.
//
// [Run] first runs an operation without a fault, which lists its file operations (fault.go). The planner (plan.go) then
// picks the points that add the most coverage. Each scenario runs in a worker process (worker.go), so a panic or a
// deadlock ends only that scenario. To add an operation, see operations.go; to add an application, see [Application].
//
// The recovery matrix (matrix.go, phases.go) and the swarm (swarm.go, actions.go) use the same clusters without faults
// of disks. docs/internals/recovery-checks.md describes them.
package sweep
