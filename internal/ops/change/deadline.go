package change

import (
	"cmp"
	"time"
)

// Default times for which a signed change can be committed.
const (
	validNow  = 15 * time.Minute
	validFile = 72 * time.Hour // if other operators have to sign
)

// Deadline returns until when a change that is signed now can be committed. valid is the operator's limit, or 0. out
// says that the change is written to a file.
//
// A replica votes for at most eight unexpired changes. So the deadline of an ordinary change is rounded, and a command
// that is repeated signs the same document again: at most two by default, and four with a limit.
func Deadline(now time.Time, valid time.Duration, k Kind, out bool) time.Time {
	switch {
	case out:
		return now.Add(cmp.Or(valid, validFile))
	case k != Ordinary:
		return now.Add(cmp.Or(valid, validNow))
	case valid == 0:
		return now.Add(2 * validNow).Truncate(validNow)
	}
	return now.Add(valid).Truncate(valid / 4)
}
