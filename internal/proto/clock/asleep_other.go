//go:build !linux && !darwin

package clock

import "time"

// asleep does not know: this system does not say how long it slept.
func asleep() (time.Duration, bool) { return 0, false }
