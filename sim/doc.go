// Package sim is a deterministic simulator for Prime clusters. It runs the production protocol code of all replicas,
// together with a simulated network, disks, clients and Byzantine attackers, in one goroutine and in virtual time. A
// seed determines everything in a run, so a failure can be replayed exactly. The command `prime sim` uses this package.
//
// # Testing an application
//
// Set [Options.App] to run your own application on every correct replica, and [Options.Payload] to generate updates
// that it understands. The simulator reports a violation if two replicas return different results for the same update,
// which detects an application that is not deterministic. The package example shows how. Run package apptest first: it
// finds more kinds of defect in an application, and names their cause.
//
// # What Run checks
//
// A run has two phases. In the fault phase, the network loses, duplicates and delays messages, the cluster is
// partitioned, and replicas pause or crash. Only safety is checked then: all correct replicas execute the same updates
// in the same order, each update at most once and only if it was submitted, and no correct replica contradicts a
// message that it has signed.
//
// In the stable phase the network is reliable, but Byzantine replicas continue to attack. If the leader is correct or
// can be replaced, every correct replica must execute all accepted updates, and new updates must be executed within the
// protocol's latency bound.
//
// The simulator does not run the transports, the client port or socket applications. docs/internals/testing.md in the
// repository describes the tests that cover them.
package sim
