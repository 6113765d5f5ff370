package follower

import "github.com/primebft/prime/app"

// Replay says whether the owner has the next records on its own disk. Meanwhile replicas are asked only for digests.
// It may be turned on only directly after Jump or Skip.
func (s *State) Replay(on bool) { s.replaying = on }

// TakeOwn is Take for records from the owner's disk, which may be anything. It returns how many of them form the next
// certified ordinals, and whether the records after these differ from what is certified.
func (s *State) TakeOwn(own []app.Record) (count int, wrong bool) {
	t, bytes := &s.stream, uint64(0)
	for count < len(own) && len(t.certified) > 0 && bytes < BatchBytes && own[count].Epoch == own[0].Epoch {
		records := own[count:][:min(uint64(own[count].Total), uint64(len(own)-count))]
		chain := app.Chain{Sum: t.sum}
		for i := range records {
			chain.Add(records[i])
		}
		got := Digest{chain.Sum, Size(records)}
		if got != t.certified[0] {
			return count, true
		}
		t.taken, t.sum, t.chain.Sum = t.taken+1, got.Sum, got.Sum
		if t.certified = t.certified[1:]; len(t.certified) == 0 {
			t.forgetful = 0
		}
		count, bytes = count+len(records), bytes+got.Bytes
	}
	return count, false
}

// Presume is Jump to a position that no replica has vouched for. The owner must take no records until CheckPresumed
// has decided. The next ordinal's records confirm the position if they lead from its digest to the certified one, so
// the replicas need not hold the position's own ordinal.
func (s *State) Presume(c Checkpoint) bool {
	s.stream.presumed = s.Jump(c)
	return s.stream.presumed
}

// CheckPresumed reports whether the position of Presume is confirmed, and whether that is decided. If it is wrong, or
// the records that follow it are unavailable, the stream begins again with a checkpoint.
func (s *State) CheckPresumed() (confirmed, decided bool) {
	t := &s.stream
	_, lacks := s.Lacks()
	switch {
	case !t.presumed: // the stream was rewound
	case t.verified > 0:
		t.presumed = false
		return true, true
	case lacks || t.sender.liars.Len() >= s.group.OneCorrect():
		s.Rewind()
	default:
		return false, false
	}
	return false, true
}

// Skip continues after a certified ordinal whose records the owner has from elsewhere. It drops the records held.
func (s *State) Skip(ordinal uint64, sum [32]byte) {
	s.stream.jump(ordinal, sum)
	clear(s.schedule.flagged)
}
