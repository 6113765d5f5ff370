package change

// Kind is the procedure that a call follows.
type Kind uint8

// The kinds.
const (
	Ordinary   Kind = iota // the call signs a change, and the replicas vote for it
	Signed                 // the same for a file that operators have signed
	Forced                 // the call signs a change that the survivors of a lost quorum accept without a vote
	ForcedFile             // the same for a file that operators have signed
	Resumed                // a ForcedFile whose epoch has begun
	Reset                  // a cluster of ephemeral replicas discards its state
)

// Stage is one action of a call, or its end.
type Stage string

// The stages.
const (
	Surveying    Stage = "surveying"     // find the replicas that must vote
	Sealing      Stage = "sealing"       // have the survivors make checkpoints, and choose one
	Confirming   Stage = "confirming"    // have the operator confirm the plan
	Trying       Stage = "trying"        // have the voters try a migration, if there is one
	TryingSigned Stage = "trying signed" // the same, but the request contains the signed change
	Signing      Stage = "signing"       // sign the change; with --out, write it to a file
	Voting       Stage = "voting"        // collect the votes, and have the new members tried that the next quorum needs
	Deciding     Stage = "deciding"      // submit the certificate, until f+1 replicas report that the epoch ends
	Ending       Stage = "ending"        // wait until f+1 replicas show which change ends the epoch
	Tracing      Stage = "tracing"       // after a failure, find out whether a change has ended the epoch, and which
	Replanning   Stage = "replanning"    // another change came first: Surveying and Confirming for the later epoch
	Rebasing     Stage = "rebasing"      // the same for a file that survives key rotations
	Comparing    Stage = "comparing"     // check that no survivor has accepted another forced change
	Offering     Stage = "offering"      // ask the survivors whether they would accept the change
	Accepting    Stage = "accepting"     // save the submission key, and then have the survivors accept the change
	Resuming     Stage = "resuming"      // give the change to the survivors that have missed it
	Consenting   Stage = "consenting"    // send the operators' consent to a reset, and wait for the next epoch
	Awaiting     Stage = "awaiting"      // wait until the next epoch runs
	Completing   Stage = "completing"    // give the survivors the completion, and remove the saved key
	Finishing    Stage = "finishing"     // update the operator's files, and wait for the outcome of a migration

	Done      Stage = "done"      // the change is in effect
	Prepared  Stage = "prepared"  // it is signed, and takes effect only if operators continue with another call
	Refused   Stage = "refused"   // the call has failed, and has changed nothing
	Committed Stage = "committed" // the change takes effect, but the call has failed or was interrupted afterwards
	Unknown   Stage = "unknown"   // the call has failed or was interrupted, and the change may take effect
)

// Claim is what is certain about the change of a call.
type Claim uint8

// The claims.
const (
	Uncertain Claim = iota // it may take effect
	Unchanged              // this call has changed nothing, and has sent nothing with which a replica could
	Effective              // it is committed; of a forced change: all responding survivors have accepted it
)

// Claim returns what is certain at an end, or if the call fails, is interrupted or is killed in the stage.
func (s Stage) Claim() Claim {
	switch s {
	case Surveying, Sealing, Confirming, Trying, Signing, Replanning, Comparing, Prepared, Refused:
		return Unchanged
	case Awaiting, Completing, Finishing, Done, Committed:
		return Effective
	}
	return Uncertain
}

// Outcome is how an action has ended.
type Outcome uint8

// The outcomes.
const (
	OK Outcome = iota
	Failed
	Interrupted // the operator has stopped the call before the action succeeded
	Again       // a repetition may succeed; the action has Failed if none is allowed
	Unsettled   // like Again, while replicas are changing epochs
	Moved       // like Again, after the plan has moved to a later epoch
	InEffect    // the cluster has this change already
	Overtaken   // the epoch has ended by another change
	Deferred    // the change is signed, and operators must sign or submit it in another call
)
