package delivery

import "time"

// Limits of workerUsage.
const (
	usageHalfLife = time.Minute
	usageKeys     = 4096
)

// workerUsage is the worker time that keys have used recently. The zero value is ready for use.
type workerUsage struct {
	byKey  map[[32]byte]time.Duration
	halved time.Duration // when the times were last halved
}

// charge adds the duration of a query that has just ended. Halving keeps the keys' order, so it needs no timer.
func (u *workerUsage) charge(key [32]byte, began, now time.Duration) {
	if u.byKey == nil {
		u.byKey = map[[32]byte]time.Duration{}
	}
	if halvings := (now - u.halved) / usageHalfLife; halvings > 0 {
		u.halved += halvings * usageHalfLife
		for other := range u.byKey {
			u.byKey[other] >>= halvings
		}
	}
	u.byKey[key] += now - began
	if len(u.byKey) > usageKeys {
		lightest, least := key, u.byKey[key]
		for other, used := range u.byKey {
			if used < least {
				lightest, least = other, used
			}
		}
		delete(u.byKey, lightest)
	}
}
