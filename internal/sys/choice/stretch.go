package choice

import "time"

const (
	// baseRoundTrip is the longest round trip for which the default timers are sized: suspect.floor of the preset wan.
	baseRoundTrip = 100 * time.Millisecond
	maxRoundTrip  = 10 * baseRoundTrip
	// roundTripStep is the resolution of a round trip. A shorter one is within a site.
	roundTripStep = 10 * time.Millisecond
)

// Stretch scales a default timer that must outlast a slow leader, whose allowance is proportional to the round trip.
// The factor is 1 up to a round trip of 100 ms, and at most 10. All such timers use it, so they keep their order.
func Stretch(timer, roundTrip time.Duration) time.Duration {
	steps := min(max(roundTrip, baseRoundTrip), maxRoundTrip) / roundTripStep
	return timer * steps / (baseRoundTrip / roundTripStep)
}

// slowLeaderLatency estimates how long a request between sites can take under a leader that stays within its allowance:
// 12 round trips. Below baseRoundTrip it falls only slowly, because the allowance has a floor. It is 0 within a site.
func slowLeaderLatency(roundTrip time.Duration) time.Duration {
	return min(40*roundTrip.Truncate(roundTripStep), Stretch(12*baseRoundTrip, roundTrip))
}

// presetFloor is the highest suspect.floor of a preset. Up to that value, a floor allows for pauses, not for distance.
const presetFloor = 100 * time.Millisecond

// Distant reports whether a round trip is one between sites. If the value is never reported below a floor, it must also
// exceed that floor; otherwise, floor is 0.
func Distant(roundTrip, floor time.Duration) bool {
	return roundTrip >= roundTripStep && roundTrip > min(floor, presetFloor)
}
