package reconfig

// Texts in the refusals of a new member, by which the operator's command recognizes them.
const (
	// CannotJoin begins the refusal of a new member that has failed its trial. Its other refusals say only that it
	// cannot judge the change.
	CannotJoin = "the new replica cannot take over the cluster's state"
	// CannotRead is the whole refusal of a new member that got no state for its trial.
	CannotRead = "the new replica cannot read the cluster's state before the change"
)
