package segments

import (
	"strconv"
	"testing"
)

func TestKeySetDistinguishesKeysWithEqualHashes(t *testing.T) {
	s := &State{}
	for _, key := range []string{"a", "b", "a", "c", "b", "c"} {
		s.tail = append(s.tail, Entry{Key: []byte(key)})
	}
	set, added := newKeySet(s), ""
	set.hash = func([]byte) uint64 { return 1<<64 - 2 }
	for i, e := range s.tail {
		if set.add(e.Key, position{index: int32(i)}) {
			added += string(e.Key)
		}
	}
	if added != "abc" {
		t.Errorf("the set added %q, want abc", added)
	}
}

// The set keeps all keys while it grows, and the keys of one step of a compaction add a proportional number of slots.
func TestKeySetGrowsEvenly(t *testing.T) {
	const keys, perStep = 300_000, stepWork / entryWork
	s := &State{tail: make([]Entry, keys)}
	set, before := newKeySet(s), 0
	for i := range s.tail {
		s.tail[i].Key = []byte(strconv.Itoa(i))
		if !set.add(s.tail[i].Key, position{index: int32(i)}) {
			t.Fatalf("key %d is taken for another", i)
		}
		if i%perStep == 0 {
			slots := 0
			for _, table := range set.tables {
				slots += len(table.slots)
			}
			if slots-before > 6*perStep {
				t.Fatalf("the step before key %d adds %d slots", i, slots-before)
			}
			before = slots
		}
	}
	for i, e := range s.tail {
		if set.add(e.Key, position{}) || set.count != keys {
			t.Fatalf("key %d is lost, or the count of %d is wrong", i, set.count)
		}
	}
}
