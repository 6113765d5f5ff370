// Package change decides how an operator's command changes an epoch. Package manage and the simulator both run it.
//
// A [Machine] names the next action of one call. The caller performs the action, and reports its [Outcome]. [Base] and
// [Ballot] judge the replicas' answers. Nothing here does I/O or reads a clock. machine.go has the order of the stages,
// and docs/spec/reconfiguration.md their reasons.
//
// In manage, plan.carryOut is that loop, and the types transition, forced and reset have the actions.
//
// Invariants:
//   - The stage alone decides what a call may say about its change: see [Stage.Claim].
//   - An ordinary change is signed only after its confirmation, and the signed text is first sent in Voting.
//   - Any replica that has a signed change can collect the votes and submit it until its deadline. So a call that has
//     sent one claims Unchanged again only after another change has ended the epoch.
//   - A Machine is never stored. A call that is killed leaves only what its actions have sent or written.
//
// For example, a call that is killed after two of four votes dies in Voting, so its result is unknown. Two replicas
// have stored the change. No certificate exists, but a faulty replica can still complete one. The repeated call finds
// the running epoch first, and succeeds at once if that has the change. Otherwise it starts in Surveying, has the plan
// confirmed, signs again, and asks all replicas for their votes. It normally signs the same document (see [Deadline]),
// which the two replicas do not store again. If the deadline or the absent replicas differ, there are two documents
// with one result: the first certificate that is ordered ends the epoch, and [Base.Compare] accepts either.
package change
