package host

import "testing"

// TestStranded: a replica takes the word of others for the end of its epoch only after it has waited for the proof, and
// needs nobody's word once it has that.
func TestStranded(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		ending Ending
		stable uint64
		looks  int
		want   bool
	}{
		{Ending{Decided: 5}, 3, 1000, false},
		{Ending{Decided: 5, Cut: 7}, 3, strandedAfter - 1, false},
		{Ending{Decided: 5, Cut: 7}, 3, strandedAfter, true},
		{Ending{Decided: 5, Cut: 7, Agreed: true}, 7, 1000, false},
		{Ending{Decided: 5, Cut: 7, Agreed: true}, 3, strandedAfter - 1, false},
		{Ending{Decided: 5, Cut: 7, Agreed: true}, 3, strandedAfter, true},
	} {
		if got := c.ending.Stranded(c.stable, c.looks); got != c.want {
			t.Errorf("%+v with the proof of %d after %d looks: %v", c.ending, c.stable, c.looks, got)
		}
	}
}
