package cluster

import (
	"context"
	"encoding/json"
	"io"
	"sync"

	"github.com/primebft/prime/app"
)

// ledger is an application that remembers how often it has executed each update, and returns that with it.
type ledger struct {
	mu      sync.Mutex
	entries map[string]int
	changed chan struct{}
}

func (l *ledger) Deliver(batch []app.Record) [][]byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.entries == nil {
		l.entries = map[string]int{}
	}
	results := make([][]byte, len(batch))
	for i := range batch {
		if !batch[i].NoOp() {
			l.entries[string(batch[i].Payload)]++
			results[i] = batch[i].Payload
		}
	}
	l.tell()
	return results
}

func (l *ledger) tell() {
	if l.changed != nil {
		close(l.changed)
		l.changed = nil
	}
}

func (l *ledger) Snapshot() (app.Snapshot, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	text, err := json.Marshal(l.entries) // by ascending key
	return app.Bytes(text), err
}

func (l *ledger) Restore(from io.Reader) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = nil
	defer l.tell()
	return json.NewDecoder(from).Decode(&l.entries)
}

// wait waits until so many updates have been executed, and says how many were, each once: -1 if one was not.
func (l *ledger) wait(ctx context.Context, count int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.entries) < count && ctx.Err() == nil {
		if l.changed == nil {
			l.changed = make(chan struct{})
		}
		changed := l.changed
		l.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		l.mu.Lock()
	}
	for _, times := range l.entries {
		if times != 1 {
			return -1
		}
	}
	return len(l.entries)
}
