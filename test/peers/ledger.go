package main

import (
	"bytes"
	"hash/crc32"
	"sync"
	"time"
)

// ledger is the application on all engines: it keeps the last value of each key. It also notes how many updates it has
// executed and in which order, so that replicas can be compared.
type ledger struct {
	mu     sync.Mutex
	values map[string][]byte // nil: the engine's own application keeps them
	count  uint64
	sum    uint32 // of all updates, in their order
	wanted uint64
	there  chan struct{} // closed when count has reached wanted

	last  time.Time     // when the current pause began; zero until watch is called
	pause time.Duration // the longest
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// execute takes an update, key=value.
func (l *ledger) execute(update []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.values != nil {
		key, value, _ := bytes.Cut(update, []byte("="))
		l.values[string(key)] = append(l.values[string(key)][:0], value...)
	}
	l.sum = crc32.Update(l.sum, castagnoli, update)
	l.endPause()
	if l.count++; l.there != nil && l.count >= l.wanted {
		close(l.there)
		l.there = nil
	}
}

// watch measures the pauses between executions after a time.
func (l *ledger) watch(from time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last, l.pause = from, 0
}

func (l *ledger) endPause() {
	if l.last.IsZero() {
		return
	}
	if now := time.Now(); now.After(l.last) {
		l.last, l.pause = now, max(l.pause, now.Sub(l.last))
	}
}

// longestPause includes a pause that has not ended yet.
func (l *ledger) longestPause() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return max(l.pause, time.Since(l.last))
}

// after returns a channel that is closed once so many updates have been executed.
func (l *ledger) after(count uint64) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	there := make(chan struct{})
	if l.count >= count {
		close(there)
	} else {
		l.wanted, l.there = count, there
	}
	return there
}

// state is how many updates were executed, and a checksum over all of them.
func (l *ledger) state() (count uint64, sum uint32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.count, l.sum
}
