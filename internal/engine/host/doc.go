// Package host is one replica without its input and output: the protocol core, and around it everything that decides
// what the replica does, but for the protocol itself.
//
// It decides what has to be durable before what leaves; how much of the log each peer may fill; when an image of the
// core is taken, what the log begins with, and what is dropped; which of the checkpoints that are due is made; what a
// start begins with; and what a calendar that steps, or a machine that slept, means for the core.
//
// A Host is a deterministic machine, as the core is: it has one owner, reads no clock, and the same calls at the same
// instants have the same outputs. Package node drives it with real disks, clocks and networks, package sim with virtual
// ones, and neither decides any of this again.
//
// The owner calls Step, Own, Hear and Wake, then Flush, and does what Output says. What takes time comes back later:
// Written ends Output.Write, Encoded ends Output.Encode, and CheckpointWritten or CheckpointFailed ends the checkpoint
// of a Delivery with a State.
package host
