package experiment_test

import (
	"crypto/sha256"
	"math"
	"testing"
)

// TestPricesAgainstRelease5 limits the prices that may be recorded. TestClusterPrices checks that they are current.
func TestPricesAgainstRelease5(t *testing.T) {
	today, release5 := readBills(t, clusterPrices), readBills(t, release5Prices)
	now, old := today["unsigned-100"]["allocations"].mean, release5["unsigned-100"]["allocations"].mean
	if now == 0 || now > 0.8*old {
		t.Errorf("unsigned-100: %.5g allocations, want at most 0.8 of release 5's %.5g", now, old)
	}
	for name, now := range today["secure-100"] {
		old := release5["secure-100"][name]
		// Without two standard errors, an unchanged count would fail after every second recording.
		limit := old.mean + 2*math.Hypot(now.deviation/math.Sqrt(now.runs), old.deviation/math.Sqrt(max(1, old.runs)))
		if name == "reply-bytes" {
			const tlsOverhead = 1 + 22.0/16384            // of full records
			limit += replicas * sha256.Size * tlsOverhead // each reply names its update by a digest
		}
		if now.mean > limit {
			t.Errorf("secure-100: %s is %.5g, want at most %.5g (release 5: %.5g)", name, now.mean, limit, old.mean)
		}
	}
	for _, l := range loads {
		if fetched := today[l.name]["fetched"]; fetched.runs == 0 || fetched.mean >= 0.01 {
			t.Errorf("%s: %.0f runs fetch %.1f%% of the proposals, want under 1%%", l.name, fetched.runs, 100*fetched.mean)
		}
	}
}
