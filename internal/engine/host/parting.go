package host

// A replica that leaves an epoch cannot be asked for anything of that any more, and what it has said last may
// be lost. So it waits until the others can do without it. It asks them as operators' programs do.

// Standing is where a replica says that it is.
type Standing struct {
	Epoch  uint32
	Newest uint64 // ordinal of the newest checkpoint that a quorum has, and that others can have from this replica
}

// strandedAfter is how often a replica looks around, after its epoch had its last ordinal, until it takes the
// word of others for it that a quorum has the last checkpoint.
const strandedAfter = 20

// Stranded reports whether a replica has looked around so often since its epoch had its last ordinal that it
// should ask the others whether a quorum has the last checkpoint. Those who could prove that may have left,
// or have lost the proof with their power, and one that has been removed and waits for the others keeps it
// connected to a quorum.
//
// stable is the ordinal of the replica's newest proof. Agreed alone does not end the wait, because it survives a crash
// that loses the proof. The replica then can neither fetch the checkpoint nor release its peers. With the proof it
// stays, however long the checkpoint takes: its peers may be unable to leave until it has that.
func (e Ending) Stranded(stable uint64, looks int) bool {
	proved := e.Agreed && stable >= e.Cut
	return e.Cut != 0 && !proved && looks >= strandedAfter
}

// Abandoned reports whether a replica whose epoch has its last ordinal has lacked a quorum at so many looks in a row
// that it need not wait for the others any longer, if operators take those for lost. Otherwise it has to: the others
// may lack that ordinal, and be no quorum without this replica. Alone in the next epoch it could not help them.
func (e Ending) Abandoned(looks int) bool { return e.Cut != 0 && looks >= strandedAfter }

// Heard is how an epoch has ended of which a replica hears from others that it has. It may not know the last ordinal:
// then any state will do.
func (e Ending) Heard(epoch uint32) Ended {
	e.Cut = max(1, e.Cut)
	return Ended{Epoch: epoch, Ending: e}
}

// Releases reports whether another replica of the epoch needs nothing of that any more, but the state. One
// that stays a member goes on when a quorum says so, itself included: f+k+1 of these are correct, have the
// state, and wait for a quorum in their turn, so that they bring everybody there.
func (e Ended) Releases(s Standing) bool { return s.Epoch > e.Epoch || s.Newest >= e.Cut }

// Replaces reports whether a member of the next epoch is there and has the state. A replica that is no member
// any more ends when all members are: until then it may be the only correct one from which somebody can have
// the state.
func (e Ended) Replaces(s Standing) bool { return s.Epoch > e.Epoch && s.Newest >= e.Cut }
