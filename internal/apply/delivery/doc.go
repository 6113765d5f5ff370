// Package delivery hands what a replica's core executed to applications and to watchers.
//
//	core → Deliverer.Record → Records → watchers
//	                             ↓
//	        Checkpoints ⇄ Deliverer.Deliver ⇄ the application → reply.Store
//
// Two goroutines of the replica run it. Record turns what was executed into records, and never waits for anybody. Deliver calls the
// application, which may be slow, wait for another process, fail, or miss records. How the application stands to the stream is one of the
// States; backlog.go has all that changes it. Package recovery decides whether its state is right (recovery.go).
//
// Both goroutines are loops around steps that do not wait (step.go); the simulator calls the steps itself.
//
// Queries wait until the application has come to their ordinal (queries.go), and Deliver has them answered between
// batches (querier.go).
//
// Replicas and followers call the application through an Adapter, which outlives epochs and hides its kind. A
// Deliverer calls its replica through Owner and Checkpoints.
//
// A jump is the one word for a stream that goes on after a checkpoint, or for an application that does: what was before is not delivered.
package delivery
