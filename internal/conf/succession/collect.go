package succession

import (
	"math"
	"slices"
)

// Window is the largest number of consecutive epochs whose rosters a replica requests at once.
const Window = 64

// AddSignatures keeps the valid signatures of s that are new, if the ledger has the same roster and its predecessor. s
// may come from any party. It returns the added signatures, and verifies at most one for each member.
func (l *Ledger) AddSignatures(s Signed) (added []Signature) {
	known, _ := l.At(s.Epoch)
	previous, _ := l.At(s.Epoch - 1)
	if s.Kind == Unknown || !known.Equal(s.Roster) {
		return nil
	}
	added = slices.DeleteFunc(previous.ofMembers(s.Signatures), func(one Signature) bool {
		return known.SignedBy(one.Key[:]) || !one.valid(s.statement())
	})
	if len(added) == 0 {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if known, _ = l.at(s.Epoch); known.Equal(s.Roster) { // it may have changed during the verification
		known.Signatures = previous.ofMembers(slices.Concat(known.Signatures, added))
		l.put(known)
	}
	return added
}

// Round collects the answers of the running epoch's members to one request for the rosters of some epochs.
type Round struct {
	From, To uint32 // inclusive

	ledger  *Ledger
	running Roster
	shown   map[shownBy]Signed
}

type shownBy struct {
	id    int
	epoch uint32
}

// NewRound returns a round for the epoch to, and for the incomplete ones within Window before it. It includes their
// predecessor, which lists the signers.
func (l *Ledger) NewRound(running Roster, to uint32) *Round {
	l.mu.RLock()
	defer l.mu.RUnlock()
	from := max(to, Window) - Window + 1
	for from+1 < to && l.complete(from+1) {
		from++
	}
	return &Round{From: from, To: to, ledger: l, running: running, shown: map[shownBy]Signed{}}
}

// Add processes the answer of the member with an ID. The ledger copies the rosters that more than f members have
// shown, and takes signatures from any of them.
func (r *Round) Add(id int, answer Chain) {
	for _, s := range answer {
		if s.Epoch >= r.From && s.Epoch <= r.To && s.Cluster == r.running.Cluster {
			r.shown[shownBy{id, s.Epoch}] = s
		}
	}
	copiedPrevious := false
	for i := range r.To - r.From + 1 {
		epoch := r.From + i
		copied := r.copy(epoch, wholeRoster) || r.copy(epoch, reducedRoster)
		for other := 1; other <= len(r.running.Keys); other++ {
			if s, ok := r.shown[shownBy{other, epoch}]; ok && (other == id || copied || copiedPrevious) {
				r.ledger.AddSignatures(s)
			}
		}
		copiedPrevious = copied
	}
}

// wholeRoster ignores reduced rosters, because agreement on one would hide agreement on the whole one.
func wholeRoster(r Roster) (Roster, bool) { return r, r.Kind != Unknown }

func reducedRoster(r Roster) (Roster, bool) { return r.withoutChange(), true }

// withoutChange returns the roster as RosterOf derives it.
func (r Roster) withoutChange() Roster {
	r.Kind, r.Rollback, r.Change = Unknown, 0, [32]byte{}
	return r
}

// copy stores the part of an epoch's roster on which enough members agree, and reports whether that was new.
func (r *Round) copy(epoch uint32, part func(Roster) (Roster, bool)) bool {
	encoded, ok := Agreed(r.running, func(id int) (string, bool) {
		s, ok := r.shown[shownBy{id, epoch}]
		shown, counts := part(s.Roster)
		return string(shown.Encode()), ok && counts
	})
	agreed, err := ParseRoster([]byte(encoded))
	if !ok || err != nil || epoch == r.running.Epoch && agreed.Config != r.running.Config {
		return false
	}
	l := r.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	known, has := l.at(epoch)
	if has && (known.Kind != Unknown || agreed.Kind == Unknown || known.Config != agreed.Config) {
		return false
	}
	l.put(Signed{Roster: agreed})
	return true
}

// Complete reports whether the ledger has enough signatures for all epochs of the round.
func (r *Round) Complete() bool { return r.ledger.Incomplete(r.To) <= r.From }

// complete reports whether the ledger has the roster of an epoch, signed by more than f members of its predecessor.
func (l *Ledger) complete(epoch uint32) bool {
	s, _ := l.at(epoch)
	previous, ok := l.at(epoch - 1)
	return ok && len(s.Signatures) > previous.F
}

// Incomplete returns the last epoch up to the given one that lacks its roster, its predecessor's, or enough
// signatures. That is 1 if the whole history is complete, because the first epoch has no predecessor.
func (l *Ledger) Incomplete(epoch uint32) uint32 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for l.complete(epoch) {
		epoch--
	}
	return epoch
}

// Gap returns the last epoch from one to another whose predecessor has no chain to any later epoch; 0 if there is none.
// Forced reconfigurations do not count, because the replicas that could sign are lost.
func (l *Ledger) Gap(from, to uint32) uint32 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, s := range slices.Backward(l.between(from, to)) {
		previous, ok := l.at(s.Epoch - 1)
		if !ok || s.Kind == Forced || l.complete(s.Epoch) {
			continue
		}
		if _, bridged := l.farthest(previous.Roster, math.MaxUint32); !bridged {
			return s.Epoch
		}
	}
	return 0
}
