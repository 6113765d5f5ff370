package clock

import "golang.org/x/sys/unix"

const (
	clockAll   = unix.CLOCK_MONOTONIC_RAW
	clockAwake = unix.CLOCK_UPTIME_RAW
)
