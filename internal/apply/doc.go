// Package apply is the group that takes the ordered stream of updates to an application (layer 2).
//
// Start at delivery/deliverer.go, which calls the application with batches of records and takes its checkpoints.
// Package reply keeps the results for clients, and package history keeps the records for applications without
// snapshots. Package database resumes applications that store their own state. Package follower is the state machine
// by which a reader outside the cluster verifies the stream. Package guard checks every Snapshot and Restore.
package apply
