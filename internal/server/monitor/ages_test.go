package monitor

import "testing"

func TestOrderingAge(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		at   func(second uint64) (executed, target uint64)
		want int64
	}{
		"nothing advances":           {func(uint64) (uint64, uint64) { return 100, 100 }, 59},
		"only the peers advance":     {func(s uint64) (uint64, uint64) { return 100, 200 + s }, 0},
		"only this replica advances": {func(s uint64) (uint64, uint64) { return 100 + s, 200 }, 0},
		"a peer retracts its report": {func(s uint64) (uint64, uint64) { return 100, 101 - s%2 }, 59},
	} {
		var a ages
		for second := range uint64(60) {
			executed, target := test.at(second)
			a.sampleOrdering(true, executed, target)
		}
		if got := a.ordering.seconds.Load(); got != test.want {
			t.Errorf("%s: %d s without progress, want %d", name, got, test.want)
		}
	}
}
