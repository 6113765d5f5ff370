package reply

import "testing"

// Callers of Submit and Resume share a stored result. With spare capacity, their appends would overwrite each other.
func TestCopiedResultsHaveNoSpareCapacity(t *testing.T) {
	t.Parallel()
	replies := []Reply{result(1, 1, 10), result(1, 2, 10), result(1, 3, AloneBytes+1)}
	CopyResults(replies)
	for _, r := range replies {
		if cap(r.Result) != len(r.Result) {
			t.Errorf("a result of %d bytes has a capacity of %d", len(r.Result), cap(r.Result))
		}
	}
}
