package segments

import "testing"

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
