// Package keylock has a lock for each key. Unlike with a mutex, a context can end the wait.
package keylock

import (
	"context"
	"sync"
)

// Locks uses memory only for the keys that are locked. The zero value is ready for use.
type Locks[K comparable] struct {
	mu   sync.Mutex
	keys map[K]*lock
}

type lock struct {
	held  chan struct{} // full while the lock is held; a channel serves its blocked senders in order
	users int           // the holder and the waiters
}

// Lock waits until it holds the key's lock, or returns the context's error. Waiters get the lock in order of arrival.
func (l *Locks[K]) Lock(ctx context.Context, key K) (unlock func(), err error) {
	k, holds := l.join(key)
	if !holds {
		select {
		case k.held <- struct{}{}:
		case <-ctx.Done():
			l.leave(key, k)
			return nil, ctx.Err()
		}
	}
	return func() {
		<-k.held
		l.leave(key, k)
	}, nil
}

// join adds a user to the key's lock. The first user holds it at once.
func (l *Locks[K]) join(key K) (k *lock, holds bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if k = l.keys[key]; k != nil {
		k.users++
		return k, false
	}
	if l.keys == nil {
		l.keys = map[K]*lock{}
	}
	k = &lock{held: make(chan struct{}, 1), users: 1}
	k.held <- struct{}{}
	l.keys[key] = k
	return k, true
}

func (l *Locks[K]) leave(key K, k *lock) {
	l.mu.Lock()
	defer l.mu.Unlock()
	k.users--
	if k.users == 0 {
		delete(l.keys, key)
	}
}
