package wire

import (
	"slices"
	"testing"
	"time"
)

func TestCertificatesAreCharged(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		one       bool
		notBefore int64
		examined  int
	}{"all": {false, 0, 10}, "the first": {true, 0, 1}, "an offer": {false, 1, 0}} {
		m := &PreorderRequest{NotBefore: c.notBefore, Updates: slices.Repeat([]Update{{Payload: make([]byte, 265)}}, 10)}
		examined := m.Examine(func(u *Update) int { u.Verdict = InvalidVotes; return 1 }, c.one)
		cost, want := OriginRates{Updates: 1000}.Cost(m), time.Duration(10+32*c.examined)*time.Millisecond
		if examined != c.examined || cost != want {
			t.Errorf("%s: %d certificates are examined and cost %v, want %d and %v", name, examined, cost, c.examined, want)
		}
	}
}
