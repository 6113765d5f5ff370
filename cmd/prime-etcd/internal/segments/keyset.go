package segments

import (
	"bytes"
	"hash/maphash"
	"runtime"
)

// position locates an entry in a state. The segment after the last sealed one is the tail.
type position struct{ segment, index int32 }

// keySet is a set of the keys of entries in one state. It copies no key and contains no pointers, so a million keys
// cost the garbage collector nothing, and growing the map reads no key.
type keySet struct {
	state *State
	hash  func(key []byte) uint64
	first map[uint64]position // by the key's hash; after a collision, by the next free number
}

func newKeySet(s *State) *keySet {
	seed := maphash.MakeSeed() // clients cannot choose keys that collide
	return &keySet{s, func(key []byte) uint64 { return maphash.Bytes(seed, key) }, map[uint64]position{}}
}

// add adds the key of the entry at a position, and reports whether the set lacked it.
func (k *keySet) add(key []byte, at position) bool {
	defer runtime.KeepAlive(k.state)
	for h := k.hash(key); ; h++ {
		other, taken := k.first[h]
		if !taken {
			k.first[h] = at
			return true
		}
		if bytes.Equal(key, k.key(other)) {
			return false
		}
	}
}

func (k *keySet) key(at position) []byte {
	if int(at.segment) == len(k.state.sealed) {
		return k.state.tail[at.index].Key
	}
	return k.state.sealed[at.segment].entry(int(at.index)).Key
}
