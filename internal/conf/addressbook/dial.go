package addressbook

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"time"
)

const (
	// headStart is how long a member's first address is tried alone. It suffices for a tunnel between continents, and
	// ends before a command stops waiting for a replica beyond a quorum.
	headStart = 1500 * time.Millisecond
	// shortHeadStart replaces it if the member last answered at the second address.
	shortHeadStart = 250 * time.Millisecond
)

// ErrOtherKey matches the error of an attempt that was answered with another key than the member's.
var ErrOtherKey = errors.New("the address answers with another key")

var errSilent = errors.New("no response")

// Dial connects to a member at one of its Candidates, and records which. connect must fail unless the peer proves the
// key. discard closes a connection that is not needed.
func Dial[C any](ctx context.Context, b *Book, key ed25519.PublicKey, address string,
	connect func(context.Context, string) (C, error), discard func(C)) (C, error) {
	conn, at, err := First(ctx, b, key, address, connect, discard)
	if err == nil && b != nil && b.authenticated(key, at) && b.OnSwitch != nil {
		b.OnSwitch()
	}
	return conn, err
}

// First returns the first success at a member's Candidates. It tries the second when the first has failed, or has had
// its head start. try must return when its context ends.
//
// ErrOtherKey is a sign of a later epoch, which a silent address must not hide until the caller's deadline. After that
// error, the other address gets only half of the remaining time.
func First[T any](ctx context.Context, b *Book, key ed25519.PublicKey, address string,
	try func(context.Context, string) (T, error), discard func(T)) (result T, at string, err error) {
	addresses := b.Candidates(key, address)
	if len(addresses) == 1 {
		result, err = try(ctx, addresses[0])
		return result, addresses[0], err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	wait := headStart
	if b.Current(key, address) == addresses[1] {
		wait = shortHeadStart
	}
	if end, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(end)/2)
	}
	attempt := func(address string) (T, error) {
		result, err := try(ctx, address)
		if end, ok := ctx.Deadline(); ok && errors.Is(err, ErrOtherKey) {
			time.AfterFunc(time.Until(end)/2, func() { cancel(errSilent) })
		}
		if err != nil && context.Cause(ctx) == errSilent {
			err = fmt.Errorf("%s: %w", address, errSilent) // the caller has not cancelled
		}
		return result, err
	}
	var second T
	var secondErr error
	done := make(chan struct{})
	trySecond := func() {
		defer close(done)
		if second, secondErr = attempt(addresses[1]); secondErr == nil {
			cancel(nil)
		}
	}
	timer := time.AfterFunc(wait, trySecond)
	result, err = attempt(addresses[0])
	started := !timer.Stop()
	if err == nil {
		if cancel(nil); started {
			if <-done; secondErr == nil {
				discard(second)
			}
		}
		return result, addresses[0], nil
	}
	if !started {
		trySecond()
	}
	if <-done; secondErr != nil {
		return result, "", fmt.Errorf("%w; %w", err, secondErr)
	}
	return second, addresses[1], nil
}
