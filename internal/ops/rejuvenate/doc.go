// Package rejuvenate takes the replicas of a running cluster through their cleaning in turn: one at a time,
// only while the others are well, and the next one when the last is back with a new key.
//
// Judge says how the replicas are, from what each of them tells; f of them may lie. Schedule decides whose turn
// it is, waits, and stops when something is wrong. Memory is what it knows when it is started again. Fleet
// queries the replicas of a real cluster, and calls the operator's script.
package rejuvenate
