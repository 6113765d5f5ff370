package bound_test

import (
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/bound"
)

// With four replicas, the bound assumes that fragments leave at 1.5 times the origin rate.
func TestSlowReconciliationLengthensTheBound(t *testing.T) {
	s := settings(t, config.PresetWAN, config.NewestRules)
	at := func(rate int) bound.Terms {
		s.ReconRate = int64(rate)
		return bound.Published(s, 100*ms)
	}
	assumed, usual := s.Limits.OriginRate*3/2, at(0)
	burst := usual.Parts - bound.Compute(s, bound.Delays{}).Parts
	if got := at(2 * assumed).View; got != usual.View {
		t.Errorf("at twice the rate, the bound is %v, want %v", got, usual.View)
	}
	if got := at(assumed / 2).View; burst == 0 || (got-usual.View-burst).Abs() > ms {
		t.Errorf("at half the rate, the bound is %v, want %v + %v", got, usual.View, burst)
	}
}
