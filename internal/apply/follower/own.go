package follower

import "github.com/primebft/prime/app"

// Replay says whether the owner has the next records on its own disk. Meanwhile replicas are asked only for digests.
// It may be turned on only directly after Jump.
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

// NextSum returns the digest of the stream up to the next ordinal, once f+1 replicas agree on it.
func (s *State) NextSum() (sum [32]byte, ok bool) {
	if len(s.stream.certified) == 0 {
		return sum, false
	}
	return s.stream.certified[0].Sum, true
}
