package delivery

import (
	"testing"

	"github.com/primebft/prime/internal/core/effect"
)

func TestTooFarAheadIsNotExpired(t *testing.T) {
	d := effect.Delivery{Dropped: []effect.Refusal{{Seq: 1, Why: effect.Expired}, {Seq: 1 << 40, Why: effect.Expired}}}
	if got := omittedOf(&d, 1).dropped; got[0].Why != effect.Expired || got[1].Why != effect.Unavailable {
		t.Errorf("refusals: %v", got)
	}
}
