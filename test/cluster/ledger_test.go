package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"sync"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/lab/wait"
)

// ledger is an application that remembers how often it has executed each update, and returns that with it.
type ledger struct {
	mu      sync.Mutex
	entries map[string]int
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
	return results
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
	return json.NewDecoder(from).Decode(&l.entries)
}

// wait waits until so many updates have been executed, and says how many were, each once: -1 if one was not.
func (l *ledger) wait(ctx context.Context, count int) int {
	_ = wait.Poll(ctx, func() error { // the caller compares the count
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.entries) < count {
			return errors.New("updates are missing")
		}
		return nil
	})
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, times := range l.entries {
		if times != 1 {
			return -1
		}
	}
	return len(l.entries)
}
