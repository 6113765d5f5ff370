// Package cpu is the simulator's model of a replica's CPU time. [Costs] has the time of each operation, [Meter] counts
// signatures, and [Processor] decides in which order the work is done.
package cpu
