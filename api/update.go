package api

import (
	"context"
	"errors"
	"time"

	"github.com/primebft/prime/internal/sys/keybind"
)

// The pause between two attempts doubles from firstPause to longestPause.
const firstPause, longestPause = 50 * time.Millisecond, time.Second

// ErrOtherKey means that [Update.Do] has not resumed an update, because the Conn has another key than Update.Key. The
// update could otherwise be executed once under each key. It is the Cause of an [OutcomeUnknownError].
var ErrOtherKey = keybind.ErrOtherKey

// Update is an update that is executed at most once, however often Do is called. Only Payload is required, and must not
// change between the calls. One goroutine at a time may use an Update.
type Update struct {
	Payload []byte
	// Seq is the update's sequence number, or 0 if it needs none yet. Do sets it when the outcome is unknown, so that
	// another process with the same key can continue with Payload, Seq and Key. It may also come from
	// client.Client.Reserve.
	Seq uint64
	// Key is the public key to which Seq belongs. Do sets it with Seq, or at the first attempt if only Seq is given.
	Key [32]byte

	final *attempt // not nil if another call of the Conn could execute the update twice
}

// attempt is the end of one call of Submit or Resume.
type attempt struct {
	result  Result
	outcome Outcome
	err     error
}

// Do submits the update, or resumes it if Seq is set, and repeats that after each [Retryable] error until ctx ends. It
// returns the outcome, and the result or the last error. If it returns before ctx has ended, repeating it does not
// help until the error's cause is removed. The error of an [Unknown] outcome matches [ErrOutcomeUnknown].
//
// Calling Do again is always safe. It can resolve an [Unknown] outcome only while the replicas remember the number, so
// do not delay it. With a Conn of another key, it sends nothing, and the error matches [ErrOtherKey].
func (u *Update) Do(ctx context.Context, conn Conn) (Result, Outcome, error) {
	for pause := firstPause; u.final == nil; pause = min(2*pause, longestPause) {
		resumed := u.Seq != 0
		a := u.try(ctx, conn)
		if u.final != nil || !Retryable(a.err, resumed) {
			return a.result, a.outcome, a.err
		}
		select {
		case <-ctx.Done():
			return a.result, a.outcome, a.err
		case <-time.After(pause):
		}
	}
	return u.final.result, u.final.outcome, u.final.err
}

func (u *Update) try(ctx context.Context, conn Conn) (a attempt) {
	if u.Seq == 0 {
		u.Key = [32]byte{}
	}
	ctx, binding := keybind.With(ctx, u.Key)
	if u.Seq == 0 {
		a.result, a.err = conn.Submit(ctx, u.Payload)
	} else {
		a.result, a.err = conn.Resume(ctx, u.Seq, u.Payload)
	}
	a.outcome = OutcomeOf(a.err, u.Seq != 0)
	if unknown, ok := errors.AsType[*OutcomeUnknownError](a.err); ok && u.Seq == 0 {
		u.Seq = unknown.Seq
	}
	if u.Seq != 0 {
		u.Key = binding.Key()
	}
	if a.outcome == Unknown && !errors.Is(a.err, ErrOutcomeUnknown) { // the caller cannot see that it is from Resume
		a.err = &OutcomeUnknownError{Seq: u.Seq, Cause: a.err}
	}
	if a.outcome == Executed || a.outcome == Unknown && u.Seq == 0 {
		u.final = &a
	}
	return a
}
