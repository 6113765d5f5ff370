package keylock

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
)

func mustLock(t *testing.T, l *Locks[string], key string) (unlock func()) {
	t.Helper()
	unlock, err := l.Lock(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}
	return unlock
}

// TestWaitersAreServedInOrder also lets the holder ask again at once, which must put it last.
func TestWaitersAreServedInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const waiters = 20
		var l Locks[string]
		var served []int
		var running sync.WaitGroup
		serve := func(i int) {
			defer mustLock(t, &l, "a")()
			served = append(served, i)
		}
		unlock := mustLock(t, &l, "a")
		for i := range waiters {
			running.Go(func() { serve(i) })
			synctest.Wait()
		}
		unlock()
		serve(waiters)
		running.Wait()
		if !slices.IsSorted(served) {
			t.Errorf("served in the order %v", served)
		}
	})
}

func TestCancelledWaiterLeavesTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Locks[string]
		unlock := mustLock(t, &l, "a")
		ctx, cancel := context.WithCancel(t.Context())
		var err error
		go func() { _, err = l.Lock(ctx, "a") }()
		synctest.Wait()
		cancel()
		synctest.Wait()
		if !errors.Is(err, context.Canceled) {
			t.Errorf("the cancelled wait returned %v", err)
		}
		served := false
		go func() {
			defer mustLock(t, &l, "a")()
			served = true
		}()
		mustLock(t, &l, "b")()
		synctest.Wait()
		if served {
			t.Error("the cancellation released the lock")
		}
		unlock()
		synctest.Wait()
		if !served || len(l.keys) != 0 {
			t.Errorf("served = %t, and %d keys remain; want true and 0", served, len(l.keys))
		}
	})
}
