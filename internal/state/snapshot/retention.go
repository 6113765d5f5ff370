package snapshot

import "slices"

// The retention rules take the stored ordinals in ascending order, and return those to remove, newest first. The
// simulator's store follows them too.

// Obsolete returns the checkpoints that a stable one replaces. The newest up to the stable ordinal stays, and so do the
// newest MaxPinned of the pinned ones before it.
func Obsolete(stored []uint64, stable uint64, pinned []uint64) []uint64 {
	after, _ := slices.BinarySearch(stored, stable+1)
	return unpinned(stored[:max(after-1, 0)], pinned)
}

// Surplus returns the checkpoints after the stable one that must go before another one is written.
func Surplus(stored []uint64, stable uint64, pinned []uint64) []uint64 {
	after, _ := slices.BinarySearch(stored, stable+1)
	waiting := unpinned(stored[after:], pinned)
	return waiting[min(len(waiting), MaxUnstable-1):]
}

func unpinned(ordinals, pinned []uint64) (rest []uint64) {
	pins := 0
	for _, ordinal := range slices.Backward(ordinals) {
		if slices.Contains(pinned, ordinal) && pins < MaxPinned {
			pins++
		} else {
			rest = append(rest, ordinal)
		}
	}
	return rest
}
