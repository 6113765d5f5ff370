// Package recovery decides how a replica's application gets its state.
//
// Trust is what the peers' votes say about that state, and File stores it. Machine plans every call of the application
// from Facts. Neither does I/O or reads a clock, and neither is safe for concurrent use. A delivery.Applier owns both
// for the life of the replica. docs/spec/recovery.md has the rules, and their reasons.
//
//	Phase       Call       The application...
//	Opening     Open       has yet to report its state
//	Skipping    Apply      is ahead of the stream, which is only compared
//	Following   Apply      executes the stream
//	Needing     none       cannot continue with the stream; a checkpoint is fetched, and the records after it are spooled
//	Installing  Install    continues after a checkpoint, or restores the one before the spool (InstallBase)
//	Replaying   Replay     executes the spool, without results
//	Matching    Match      supplies the blocks of a recent checkpoint, which proves its replayed state
//	Failed      none       is never called again
//
// Invariants:
//   - An epoch change only changes Facts. It waits for no call, and loses no progress.
//   - Only Install and InstallBase replace a state, and they read only leased checkpoints.
//   - Trust.Accepts decides which checkpoints the core and the application may install.
//   - Only a quorum, a forced reconfiguration or an operator condemns a state. It stays condemned, on disk too, until an
//     Install that began afterwards has replaced it.
//   - A dispute outlasts restarts, epochs and installations. It ends when a quorum confirms a later checkpoint that this
//     process has computed, or when the state is overruled or replaced by force.
//   - A state whose results differ from those of the first execution is never read, and the same program does not
//     compute it again.
//   - Clients see no replayed state before it has matched a checkpoint.
package recovery
