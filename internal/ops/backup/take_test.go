package backup

import (
	"log/slog"
	"slices"
	"testing"
)

// TestOneBarrier: signatures that come late do not make a backup wait for another checkpoint, nor make it older.
func TestOneBarrier(t *testing.T) {
	t.Parallel()
	for fresh, want := range map[bool][]uint64{true: {0, 90, 90}, false: {0, 0, 0}} {
		var asked []uint64
		o := Options{Fresh: fresh, Log: slog.New(slog.DiscardHandler)}
		err := o.repeat(t.Context(), func(least uint64) (uint64, bool, error) {
			asked = append(asked, least)
			return 89 + uint64(len(asked)), len(asked) == 3, nil
		})
		if err != nil || !slices.Equal(asked, want) {
			t.Errorf("fresh = %t: the tries ask for %v at least, and not %v; %v", fresh, asked, want, err)
		}
	}
}
