package reply

import "slices"

// MaxResult is the size in bytes of the largest result that a replica sends to a client.
const MaxResult = 1 << 20

var tooLarge [MaxResult + 1]byte

// TooLarge returns the placeholder for a result that was discarded because it exceeds MaxResult. Its length also
// exceeds MaxResult, so a check of the size treats both alike. All placeholders share their memory, which is read-only.
func TooLarge() []byte { return tooLarge[:] }

// IsTooLarge reports whether a result is the placeholder from TooLarge.
func IsTooLarge(result []byte) bool { return len(result) > MaxResult && &result[0] == &tooLarge[0] }

// size returns the memory that a reply's result occupies.
func (r *Reply) size() int {
	if IsTooLarge(r.Result) {
		return 0
	}
	return len(r.Result)
}

// BlockBytes limits the results that share one allocation, because any one of them keeps all of it in memory.
const BlockBytes = 256 << 10

// AloneBytes is the size from which a stored result has its own allocation, so that it can be retained without a copy.
const AloneBytes = 32 << 10

// CopyResults replaces the results of the replies with copies.
func CopyResults(replies []Reply) {
	for len(replies) > 0 {
		count, size := 1, replies[0].size()
		if size >= AloneBytes {
			replies[0].Result, replies = slices.Clip(slices.Clone(replies[0].Result)), replies[1:]
			continue
		}
		for ; count < len(replies); count++ {
			next := replies[count].size()
			if next >= AloneBytes || size+next > BlockBytes {
				break
			}
			size += next
		}
		block := make([]byte, 0, size)
		for i := range count {
			if r, from := &replies[i], len(block); !IsTooLarge(r.Result) {
				block = append(block, r.Result...)
				r.Result = block[from:len(block):len(block)]
			}
		}
		replies = replies[count:]
	}
}
