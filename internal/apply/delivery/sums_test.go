package delivery

import (
	"errors"
	"testing"

	"github.com/primebft/prime/internal/core/effect"
)

// TestKeptForFollowers: records after a checkpoint stay beyond what watchers get, up to a limit of their own.
func TestKeptForFollowers(t *testing.T) {
	t.Parallel()
	const each = entryBytes + recordBytes
	s := newStepper(&gauge{}, nil)
	r := s.records
	r.Keep(2*each, 1<<20)
	s.fail(errKilled) // no application needs any
	r.KeepFrom(3, 10*each)
	for _, c := range []struct{ last, oldest uint64 }{{9, 4}, {20, 11}} {
		for o := r.last + 1; o <= c.last; o++ {
			r.append(&effect.Delivery{Ordinal: o})
		}
		digests, err := r.Digests(t.Context(), c.oldest)
		if err != nil || uint64(len(digests)) != c.last-c.oldest+1 || digests[len(digests)-1].Sum != r.Position().Digest {
			t.Errorf("after ordinal %d: %d digests from %d on, %v", c.last, len(digests), c.oldest, err)
		}
		if _, err := r.Digests(t.Context(), c.oldest-1); !errors.Is(err, ErrRecordsGone) {
			t.Errorf("after ordinal %d, ordinal %d is held: %v", c.last, c.oldest-1, err)
		}
	}
}
