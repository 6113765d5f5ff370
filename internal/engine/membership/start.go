package membership

// What a replica concludes from its folder when it begins an epoch. Its disk may come later, and the folder may be a
// copy: "it has forgotten" is noted there, and holds until the others have given the replica a new key, or its log
// shows that nothing was forgotten.

// Log is what a start has found of a replica's log.
type Log int

// What there is of a log.
const (
	LogUntried Log = iota // nothing has been wrong with it yet
	LogPart               // a part, which the replica goes through although it takes part in nothing
	LogNothing            // nothing, or what is left is of no use
)

// Unusable is with what a start tries it again whose log could not be used. notes: first the folder has to say that the
// replica needs a new key, if its log does not come back. false: it cannot start. damaged: part of the log is there.
// lost: nothing else is wrong. speaks: the replica has a session key, without which it cannot read the log.
func (l Log) Unusable(lost, damaged, speaks bool) (then Log, notes, ok bool) {
	switch {
	case l == LogPart:
		return LogNothing, false, true
	case l != LogUntried || !lost:
		return l, false, false
	case damaged && speaks:
		return LogPart, true, true
	}
	return LogNothing, true, true
}

// Found is what a replica finds in its folder when it begins an epoch.
type Found struct {
	Epoch    uint32 // that it begins
	Promised bool   // the folder says that the replica needs a new key, which the cluster does not know yet
	OnlyLog  bool   // … and that nothing was wrong but its log
	// Forgot is the epoch of which it has forgotten something, if nothing else is wrong; 0: its key may be known.
	Forgot  uint32
	Started bool // the process has begun; otherwise the epoch before has ended
	Log     Log
	Speaks  bool // the replica has a session key for the epoch
	Copied  bool // the folder is a copy, perhaps from before the replica got the key that it was promised
}

// Way is how a replica begins an epoch.
type Way int

// The ways.
const (
	TakesPart  Way = iota // it remembers what it signed, or asks the others whether it does
	TriesLog              // the same, if its log is there now; then it needs no new key
	AsksAfresh            // what it has forgotten was of an earlier epoch: it asks the others about this one
	NeedsKey              // it has forgotten what it signed, takes part in nothing, and gets a new key
	NeedsOther            // the same, but the key that it was promised may have signed something: another one is made
)

// Way is how the replica begins the epoch.
func (f *Found) Way() Way {
	switch {
	case !f.Promised:
		return TakesPart
	case f.Forgot != 0 && f.Epoch > f.Forgot && f.Speaks:
		return AsksAfresh // perhaps too few are left who could give it a new key
	case f.OnlyLog && f.Started && f.Log == LogUntried:
		return TriesLog
	case f.Started && f.Copied:
		return NeedsOther
	}
	return NeedsKey
}
