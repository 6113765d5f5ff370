// Package membership decides how a replica enters and leaves epochs: whether it has lost state, with which checkpoint
// it joins, whether its epoch has ended without it, when it may leave, how it gets a new key, and when to reset.
//
// A Member is one replica in one epoch. It is a deterministic state machine whose inputs are Step, Answered and the
// stored Changes. Each step evaluates the rules against the peers' recent answers, and outputs the questions that the
// rules depend on. The owner sends those: package memberloop over TLS, and the simulator in virtual time.
//
// # Terms
//
// A change is a reconfiguration. Its signed document begins an epoch, and a chain is the documents of consecutive
// epochs. A roster is a short summary of an epoch, which replicas keep after they have dropped its document.
//
// The cluster decides an ordinary change by consensus, so that change keeps every update. Operators impose a forced
// change after quorum loss: the survivors resume from a checkpoint, and later updates are rolled back. Operators can
// abandon a forced change until it is final. It is final once they add its completion to the document, or base an
// ordinary or completed change on it.
//
// A look is the periodic tick (Config.LookAround) in which long timeouts are counted. A replica is starting during its
// BoundedCheck (Self.looksIntact): it has its data, but signs nothing yet.
//
// # Missed epochs
//
// A replica that was down or partitioned must find out whether its epoch has ended, and which epoch follows. The
// epochTracker answers that. It is in one of four phases:
//
//	current    no probe shows that the epoch has ended
//	examining  a peer shows a credible change, and more evidence is in flight; a start waits, up to a deadline
//	ended      the epoch must not resume, but no successor is confirmed; a start waits without a deadline
//	confirmed  the successor is known and no peer needs the replica, so it leaves (Output.Follow)
//
// Evidence moves in one direction. A peer's answer is a claim. Valid signatures make it a verifiedChain or
// verifiedRosters. Once enough peers confirm that the epoch really began, a route returns a followPlan. Member.store
// stores the plan, and the owner enters its epoch. The type route lists the five routes.
//
// # Invariants
//
//   - An answer is never modified. It is verified only when a rule needs it, and the result expires with the answer.
//   - Valid signatures do not prove that an epoch began, because the change may have been abandoned. A plan also needs
//     more than f peers, the operators' completion, or the replica's own record of the decision.
//   - Only phase.after computes a new phase. A starting replica never returns from ended to its epoch.
//   - The tracker and its routes write nothing. Only Member.store stores a plan for a later epoch; backfill.go stores
//     documents that leave the replica in its own.
//   - A plan is followed only if followPlan.allowedAt holds. That function decides when a returning replica discards
//     updates that it has executed.
//
// # Where to start
//
// Member.decide applies all rules in order. For missed epochs, read follow.go, tracker.go and rollback.go, and then
// probe.go and the route files. Start (start.go) plans a start, memory.go detects state loss, leave.go handles the
// normal end of an epoch, and rekey.go and reset.go recover from state loss. Voter (voter.go) decides on a vote, and
// Trial (trial.go) on the checks that precede it.
//
// docs/spec/reconfiguration.md and docs/spec/succession.md explain why the rules are sound.
package membership
