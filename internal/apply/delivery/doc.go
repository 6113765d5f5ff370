// Package delivery hands what a replica's core executed to applications and to watchers.
//
//	core → Applier.Record → Records → watchers
//	                           ↓
//	     Checkpoints ⇄ Applier.Step ⇄ Adapter → driver → the application → reply.Store
//
// One Applier lives as long as its replica. It collects facts for a recovery.Machine, which plans every call of the
// application; start with applier.go and step.go. An epoch only supplies facts and services (epoch.go), so an epoch change
// waits for no call.
//
// Two goroutines run it. Record, one for each epoch, turns what was executed into records, and never waits for the
// application. The application's goroutine makes the planned calls, which may be slow, wait for another process, or fail.
// Both are loops around steps that the simulator calls itself. Queries are answered between batches (querier.go).
//
// Replicas and followers call the application through an Adapter, which has a driver for each kind of application.
//
// A jump is a stream, or an application, that continues after a checkpoint without the records before it.
package delivery
