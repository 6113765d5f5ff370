// Package server is the group that runs a replica with goroutines, disks and sockets (layer 5). Decisions that the
// simulator should test belong in the group engine instead.
//
// Start at node/loop.go, the goroutine that steps the host during one epoch. Package replica, which prime.Open calls,
// opens a node for each epoch. Package memberloop runs the membership state machine, and package ownclient submits the
// updates of the embedding program.
package server
