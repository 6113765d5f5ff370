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
// error, the other address gets only a head start, or twice the time of the failed attempt if that is longer.
func First[T any](ctx context.Context, b *Book, key ed25519.PublicKey, address string,
	try func(context.Context, string) (T, error), discard func(T)) (result T, at string, err error) {
	addresses := b.Candidates(key, address)
	if len(addresses) == 1 {
		result, err = try(ctx, addresses[0])
		return result, addresses[0], err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wait := headStart
	if b.Current(key, address) == addresses[1] {
		wait = shortHeadStart
	}
	attempt := func(address string) (T, error) {
		began := time.Now()
		result, err := try(ctx, address)
		if errors.Is(err, ErrOtherKey) {
			time.AfterFunc(withinDeadline(ctx, max(headStart, 2*time.Since(began))), cancel)
		}
		return result, err
	}
	var second T
	var secondErr error
	done := make(chan struct{})
	trySecond := func() {
		defer close(done)
		if second, secondErr = attempt(addresses[1]); secondErr == nil {
			cancel()
		}
	}
	timer := time.AfterFunc(withinDeadline(ctx, wait), trySecond)
	result, err = attempt(addresses[0])
	started := !timer.Stop()
	if err == nil {
		if cancel(); started {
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

// withinDeadline shortens a wait to half of the context's remaining time.
func withinDeadline(ctx context.Context, wait time.Duration) time.Duration {
	if end, ok := ctx.Deadline(); ok {
		return min(wait, time.Until(end)/2)
	}
	return wait
}
