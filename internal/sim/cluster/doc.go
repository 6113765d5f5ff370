// Package cluster is the simulated cluster of the modes soak, epochs and latency. It runs in one goroutine and in
// virtual time, and a seed determines the whole run.
//
//   - [Cluster] has the clock, the event queue and the first violation.
//   - [Machine] has a disk and a wall clock, and outlives its processes.
//   - [Replica] is the production replica on a machine, from its start until it stops or its [Epoch] ends.
//   - [Network] is either a [PacketNetwork], with random delays and faults, or a [LinkNetwork], with bandwidth limits.
//   - [History] checks that all correct replicas execute the same updates, each at most once.
//
// A mode creates machines, starts replicas on them, schedules its workload and faults with [Cluster.After], and calls
// [Cluster.Run]. It adds its own checks by implementing [Mode]. Package soak is the shortest example.
//
// # Adding a check to all modes
//
// Add a function to the list invariants in check.go. It is called with every output of every correct replica, and
// an error is a violation. Checks that compare the executed updates of several replicas belong in history.go.
// checkEvidence is an example; the output's type is in internal/engine/host. Seeds run in parallel, so keep a check's
// state in a new field of [Replica] (for one process), [Machine] (across restarts) or [Epoch] (for all replicas).
//
// # Adding a fault to all modes
//
// Add a function to the list outages in fault.go. Every mode's schedule calls [Machine.Outage], which draws from that
// list. The function gets a running, correct machine and a duration, and must undo the fault after that time:
//
//	func slowDisk(m *Machine, d time.Duration) {
//		m.Commit *= 100
//		m.Cluster.After(d, func() { m.Commit /= 100 })
//	}
//
// The latency checks of all modes treat the machine as down for that time, and the safety checks stay in force. A new
// fault changes the meaning of seeds, so run `make seeds` afterwards. These commands log "has an outage":
//
//	prime sim --life --seeds 1 --long 5m --trace     # soak
//	prime sim --epochs --seeds 1 --trace             # epochs
//	prime sim --bound --seeds 26 --long 20s --trace  # latency
//
// Latency injects one outage, and only in the seeds with a power loss: 25 to 36, and some of 97 to 144. Whichever fault
// is drawn, its report says "power loss", and the updates that the replica had accepted may be lost.
//
// # Why package world is separate
//
// The cluster checks a replica's output when the host releases it. The message checkers of world need each step of the
// core when it becomes durable, and report false violations if they see the host's output instead. A fault or check
// that world needs too must be added there separately.
package cluster
