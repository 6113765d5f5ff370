//go:build linux || darwin

package clock

import (
	"time"

	"golang.org/x/sys/unix"
)

// asleep is how long the machine has slept since it was started: one of its clocks goes on meanwhile, one does not.
func asleep() (d time.Duration, told bool) {
	var all, awake unix.Timespec
	if unix.ClockGettime(clockAll, &all) != nil || unix.ClockGettime(clockAwake, &awake) != nil {
		return 0, false
	}
	return time.Duration(all.Nano() - awake.Nano()), true
}
