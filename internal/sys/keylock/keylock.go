// Package keylock has a lock for each key. Unlike with a mutex, a context can end the wait.
package keylock

import (
	"context"
	"sync"
)

// Locks uses memory only for the keys that are locked. The zero value is ready for use.
type Locks[K comparable] struct {
	held sync.Map // from a key to a channel, which is closed when the lock is released
}

// Lock waits until it holds the key's lock, or returns the context's error.
func (l *Locks[K]) Lock(ctx context.Context, key K) (unlock func(), err error) {
	released := make(chan struct{})
	for {
		other, taken := l.held.LoadOrStore(key, released)
		if !taken {
			return func() {
				l.held.Delete(key)
				close(released)
			}, nil
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
