// Package server is the group that runs a replica with goroutines, disks and sockets (layer 5). Decisions that the
// simulator should test belong in the group engine instead.
//
// Start at package replica, which prime.Open calls. It owns everything that outlives an epoch, and opens a node for
// each epoch. Package node connects the host with its parts: egress, logwriter, jobqueue, checkpoints and monitor. No
// part refers back to the node. Package datadir owns the files that determine how a replica starts.
//
// An epoch is the period of one cluster configuration. A change (a reconfiguration or a key rotation) begins the next
// one, and the chain is the stored sequence of changes. Two state machines of the group engine make the decisions:
//
//   - The host contains the ordering protocol (the core), and decides what is logged and where the epoch ends. Package
//     node runs it.
//   - The membership machine asks the peers whether the replica has lost state, and decides when it leaves the epoch.
//     Package memberloop runs it.
package server
