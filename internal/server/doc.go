// Package server is the group that runs a replica with goroutines, disks and sockets (layer 5). Decisions that the
// simulator should test belong in the group engine instead.
//
// Start at package replica, which prime.Open calls. It owns everything that outlives an epoch, and opens a node for
// each epoch. Package node connects the host with its parts: egress, logwriter, jobqueue, checkpoints and monitor. No
// part refers back to the node.
package server
