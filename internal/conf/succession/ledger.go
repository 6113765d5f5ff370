package succession

import (
	"cmp"
	"crypto/ed25519"
	"math"
	"slices"
	"sync"
)

// Ledger holds the rosters that a replica knows, in memory. Each signature is valid, and by a member of the preceding
// epoch. The zero value is an empty ledger. It is safe for concurrent use, and callers must not modify its results.
type Ledger struct {
	mu      sync.RWMutex
	all     Chain           // epochs may be missing
	unsaved map[uint32]bool // the epochs that have changed since Store.Save

	deferred deferral
}

// find returns the position of an epoch in l.all.
func (l *Ledger) find(epoch uint32) (int, bool) {
	return slices.BinarySearchFunc(l.all, epoch, func(s Signed, e uint32) int { return cmp.Compare(s.Epoch, e) })
}

func (l *Ledger) at(epoch uint32) (Signed, bool) {
	if i, ok := l.find(epoch); ok {
		return l.all[i], true
	}
	return Signed{}, false
}

func (l *Ledger) between(from, to uint32) Chain {
	first, _ := l.find(from)
	end, ok := l.find(to)
	if ok {
		end++
	}
	return l.all[first:max(first, end)]
}

func (l *Ledger) put(s Signed) {
	if i, ok := l.find(s.Epoch); ok {
		l.all[i] = s
	} else {
		l.all = slices.Insert(l.all, i, s)
	}
	if l.unsaved == nil {
		l.unsaved = map[uint32]bool{}
	}
	l.unsaved[s.Epoch] = true
}

// At returns the roster of an epoch.
func (l *Ledger) At(epoch uint32) (Signed, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.at(epoch)
}

// Range returns the known rosters of the epochs from one to another, inclusive.
func (l *Ledger) Range(from, to uint32) Chain {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return slices.Clone(l.between(from, to))
}

// Count returns the length of Range.
func (l *Ledger) Count(from, to uint32) int {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return len(l.between(from, to))
}

// Enter records that next began after previous, and signs it with those of the keys that previous lists. The caller
// must know both rosters first-hand. They replace other rosters of their epochs, which are from the other side of a
// fork.
func (l *Ledger) Enter(previous, next Roster, keys ...ed25519.PrivateKey) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if known, _ := l.at(previous.Epoch); known.Config != previous.Config {
		l.put(Signed{Roster: previous})
	}
	s := l.adopt(next)
	for _, key := range keys {
		if public := key.Public().(ed25519.PublicKey); previous.ID(public) != 0 && !s.SignedBy(public) {
			s.Signatures = slices.Concat(s.Signatures, next.Sign(key).Signatures)
			l.put(s)
		}
	}
}

// adopt makes r the roster of its epoch, and returns it with its signatures.
func (l *Ledger) adopt(r Roster) Signed {
	s, _ := l.at(r.Epoch)
	if !s.Equal(r) {
		s = Signed{Roster: r}
		l.put(s)
	}
	return s
}

// Shortest returns a chain that trusted.Follow accepts, and that ends as close to the epoch to as the signatures
// allow. Each step skips as many epochs as it can, and has only the signatures that it needs.
func (l *Ledger) Shortest(trusted Roster, to uint32) Chain {
	return l.ShortestPart(trusted, to, math.MaxInt)
}

// ShortestPart is Shortest, but stops at the first roster with which the encoding exceeds limit bytes.
func (l *Ledger) ShortestPart(trusted Roster, to uint32, limit int) (chain Chain) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for trusted.Epoch < to && limit >= 0 {
		s, ok := l.farthest(trusted, to)
		if !ok {
			break
		}
		s.Signatures = trusted.ofMembers(s.Signatures)[:trusted.F+1]
		chain, trusted, limit = append(chain, s), s.Roster, limit-s.signedSize()
	}
	return chain
}

// farthest returns the last roster up to an epoch that trusted.Next accepts.
func (l *Ledger) farthest(trusted Roster, to uint32) (last Signed, ok bool) {
	for _, s := range l.between(trusted.Epoch+1, to) {
		remaining := 0
		for _, key := range trusted.Keys {
			if s.ID(key) != 0 {
				remaining++
			}
		}
		if len(trusted.ofMembers(s.Signatures)) > trusted.F && s.Cluster == trusted.Cluster {
			last, ok = s, true
		}
		if remaining <= trusted.F { // too few of its members can have signed a later roster
			break
		}
	}
	return last, ok
}
