package client

import "sync"

// latch is an event that happens once. Unlike a channel, it needs no allocation unless a caller selects on it.
type latch struct {
	waiters sync.WaitGroup

	mu sync.Mutex
	ch chan struct{} // nil until channel or release is called
}

// released is the channel of every latch that was released without one.
var released = func() chan struct{} {
	ch := make(chan struct{})
	close(ch)
	return ch
}()

// init must precede all other calls.
func (l *latch) init() { l.waiters.Add(1) }

func (l *latch) wait() { l.waiters.Wait() }

// channel returns a channel that release closes.
func (l *latch) channel() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ch == nil {
		l.ch = make(chan struct{})
	}
	return l.ch
}

// release is called at most once. The channel is closed before wait returns.
func (l *latch) release() {
	l.mu.Lock()
	if l.ch == nil {
		l.ch = released
	} else {
		close(l.ch)
	}
	l.mu.Unlock()
	l.waiters.Done()
}
