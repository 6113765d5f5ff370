package world

import (
	"math/rand/v2"
	"time"

	"github.com/primebft/prime/internal/sim/kernel"
)

// drawDrift lets every replica's clock run a little fast or slow: as crystals do, or as badly as a clock ever does that somebody
// still calls a clock.
func drawDrift(rng *rand.Rand, p *plan) {
	if rng.IntN(2) == 0 {
		return
	}
	most := kernel.Choose[int64](rng, 20, 200, 200, 10_000)
	for i := range p.replicas {
		p.replicas[i].Drift = rng.Int64N(2*most+1) - most
	}
}

// drift is by how much the clock of a correct replica differs from the world's at most, in millionths.
func (p *plan) drift() (most int64) {
	for i := range p.replicas {
		if r := &p.replicas[i]; len(r.attacks) == 0 {
			most = max(most, r.Drift, -r.Drift)
		}
	}
	return most
}

// stretch is how long it takes at most until the clock of a correct replica has counted d.
func (p *plan) stretch(d time.Duration) time.Duration {
	most := p.drift()
	return d + d*time.Duration(most)/time.Duration(kernel.Million-most) + 1
}

// swell is what the clock of a correct replica shows at most for something that takes d.
func (p *plan) swell(d time.Duration) time.Duration {
	return d + d*time.Duration(p.drift())/kernel.Million + 1
}
