// Package check contains the checks that several kinds of simulation share: the limits on every data structure that can
// grow in the protocol core, and an upper bound on the latency of an update. A failed check is a [Violation].
//
// Checks that belong to one kind of simulation are in that kind's package. In particular, the checks of the protocol's
// invariants are in package world, and the history checker of the other modes is in package cluster.
package check
