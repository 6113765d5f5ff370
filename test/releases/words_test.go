package releases

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/app/remote"
)

// words is the application of many stored clusters, and counts how often each update was executed. It keeps nothing
// itself, so it has only what its replica gives it.
type words struct {
	pad    int    // bytes that a snapshot has at least
	detach func() // ends it

	mu    sync.Mutex
	count map[string]int
}

// attach makes a new one the application of a replica, until detach is called.
func attach(t *testing.T, folder string, pad int) *words {
	w := &words{pad: pad, count: map[string]int{}}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := remote.Serve(ctx, filepath.Join(folder, "app.sock"), w, remote.Options{}); ctx.Err() == nil {
			t.Errorf("the application of %s has ended: %v", filepath.Base(folder), err)
		}
	}()
	w.detach = func() { cancel(); <-ended }
	t.Cleanup(w.detach)
	return w
}

// Deliver implements app.Application.
func (w *words) Deliver(batch []app.Record) [][]byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	return app.Func(func(r app.Record) []byte {
		w.count[string(r.Payload)]++
		return fmt.Append(nil, w.count[string(r.Payload)])
	}).Deliver(batch)
}

// Snapshot implements app.Snapshotter, with the bytes that the program wrote that has made the stored clusters: another
// state at the same place would be a replica that contradicts itself.
func (w *words) Snapshot() (app.Snapshot, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var pairs []string
	for _, word := range slices.Sorted(maps.Keys(w.count)) {
		pairs = append(pairs, fmt.Sprintf("%q: %d", word, w.count[word]))
	}
	state := "{" + strings.Join(pairs, ", ") + "}"
	return app.Bytes([]byte(state + strings.Repeat(" ", max(0, w.pad-len(state))))), nil
}

// Restore implements app.Snapshotter.
func (w *words) Restore(from io.Reader) error {
	text, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	count := map[string]int{}
	if err := json.Unmarshal(text, &count); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count = count
	return nil
}

// counts returns how often each update was executed.
func (w *words) counts() map[string]int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.count)
}
