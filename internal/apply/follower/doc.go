// Package follower is what a reader outside a cluster decides: which records it may apply, when it needs a checkpoint,
// and when a read may go on (docs/adr/0049-followers.md).
//
// It is a deterministic machine. Package reader connects it with replicas, and package sim with simulated ones. Its
// owner gives it only what comes from replicas of its epoch, each under its number: so votes count by replica.
package follower
