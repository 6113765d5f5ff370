package bound

import "time"

const fallbackRepeats = 8 // timing.retransmit intervals until a replica tries another checkpoint

// Retries returns R_retry: what a recovery from a checkpoint adds if faulty peers make all its timers expire in turn.
// The checkers do not grant it.
func (t Terms) Retries() time.Duration {
	timeout := t.catchUpTimeout()
	backOff := -failedOutlines * timeout // Recovery has these
	for i := range failedOutlines {
		wait := timeout << i // a failure counts only after new STATUS messages
		backOff += (statusInterval + t.Bounded + wait - 1) / wait * wait
	}
	return fallbackRepeats*t.retransmit + 2*(backOff+t.retransmit+t.help)
}
