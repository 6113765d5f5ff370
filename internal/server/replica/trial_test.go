package replica

import (
	"errors"
	"testing"
)

// TestEachChangeIsTriedOnce: whoever asks again for a vote costs nobody another trial, and what is remembered of trials
// is bounded.
func TestEachChangeIsTriedOnce(t *testing.T) {
	t.Parallel()
	var all trials
	count, cannot := 0, errors.New("it cannot")
	try := func() error {
		count++
		return cannot
	}
	for i := range 3 * mostTried {
		for range 3 {
			if err := all.of([32]byte{byte(i)}, try); !errors.Is(err, cannot) {
				t.Fatalf("change %d: %v", i, err)
			}
		}
		if len(all.known) > mostTried {
			t.Fatalf("%d verdicts are remembered", len(all.known))
		}
	}
	if count != 3*mostTried {
		t.Errorf("%d changes are tried %d times", 3*mostTried, count)
	}
}
