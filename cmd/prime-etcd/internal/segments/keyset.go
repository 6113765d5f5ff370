package segments

import (
	"bytes"
	"hash/maphash"
	"runtime"
)

// position locates an entry in a state. The segment after the last sealed one is the tail.
type position struct{ segment, index int32 }

// keySet is a set of the keys of entries in one state. It copies no key and contains no pointers, so a million keys
// cost the garbage collector nothing, and growing reads no key.
//
// It consists of many hash tables of different sizes, so that each step of a compaction enlarges only a few. A Go map
// doubles within a few steps, and one large table takes all its page faults in the first. Both would delay requests,
// because all replicas take the same steps.
type keySet struct {
	state  *State
	hash   func(key []byte) uint64
	tables [keyTables]keyTable
	count  int // of keys
}

const (
	keyTables  = 256
	firstSlots = 32 // a table begins with between this and twice as many slots
)

// keyTable is a hash table with linear probing. It is at most three quarters full.
type keyTable struct {
	slots []keySlot
	used  int
}

// keySlot is the first entry that was added with some key.
type keySlot struct {
	tag uint32 // part of the key's hash; 0 in an empty slot
	at  position
}

func newKeySet(s *State) *keySet {
	seed := maphash.MakeSeed() // clients cannot choose keys that collide
	return &keySet{state: s, hash: func(key []byte) uint64 { return maphash.Bytes(seed, key) }}
}

// add adds the key of the entry at a position, and reports whether the set lacked it.
func (k *keySet) add(key []byte, at position) bool {
	defer runtime.KeepAlive(k.state)
	h := k.hash(key)
	t, tag := &k.tables[h%keyTables], max(1, uint32(h>>32))
	if 4*t.used >= 3*len(t.slots) {
		t.resize(max(2*len(t.slots), firstSlots+int(h%firstSlots)))
	}
	slot := t.find(tag, func(other position) bool { return bytes.Equal(key, k.key(other)) })
	if slot.tag != 0 {
		return false
	}
	*slot = keySlot{tag, at}
	t.used++
	k.count++
	return true
}

// find returns the slot with a tag whose entry matches, or else the empty slot for it.
func (t *keyTable) find(tag uint32, matches func(position) bool) *keySlot {
	for i := int(uint64(tag) * uint64(len(t.slots)) >> 32); ; i = (i + 1) % len(t.slots) {
		if slot := &t.slots[i]; slot.tag == 0 || slot.tag == tag && matches(slot.at) {
			return slot
		}
	}
}

func (t *keyTable) resize(slots int) {
	old := t.slots
	t.slots = make([]keySlot, slots)
	for _, slot := range old {
		if slot.tag != 0 {
			*t.find(slot.tag, func(position) bool { return false }) = slot
		}
	}
}

func (k *keySet) key(at position) []byte {
	if int(at.segment) == len(k.state.sealed) {
		return k.state.tail[at.index].Key
	}
	return k.state.sealed[at.segment].entry(int(at.index)).Key
}
