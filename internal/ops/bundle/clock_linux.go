package bundle

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// clock is whether somebody keeps the machine's clock right, as the kernel knows it.
func clock() string {
	var t unix.Timex
	state, err := unix.Adjtimex(&t)
	switch {
	case err != nil:
		return err.Error()
	case state == unix.TIME_ERROR || t.Status&unix.STA_UNSYNC != 0:
		return "not synchronized"
	}
	return fmt.Sprintf("synchronized, maximum error %d µs", t.Maxerror)
}
