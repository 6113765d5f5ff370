package e2e

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/primebft/prime/internal/lab/wait"
)

// firstRevision is that of the first change of a new store.
const firstRevision = 2

// watcher is one watch of all keys, from the first revision on. The stock client takes it up again when a front ends.
type watcher struct {
	mu      sync.Mutex
	changes []string // by revision
	fault   error
}

func watchAll(t *testing.T, client *clientv3.Client) *watcher {
	w := new(watcher)
	var watching sync.WaitGroup
	t.Cleanup(watching.Wait)
	watching.Go(func() {
		for response := range client.Watch(t.Context(), "", clientv3.WithPrefix(), clientv3.WithRev(firstRevision)) {
			w.take(response.Events, response.Err())
		}
		w.take(nil, fmt.Errorf("the watch has ended"))
	})
	return w
}

// take notes the events of one response, which has whole revisions.
func (w *watcher) take(events []*clientv3.Event, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, e := range events {
		text, due := event(string(e.Kv.Key), string(e.Kv.Value)), int64(firstRevision+len(w.changes))
		switch {
		case e.Kv.ModRevision == due:
			w.changes = append(w.changes, text)
		case e.Kv.ModRevision == due-1 && i > 0:
			w.changes[len(w.changes)-1] += text
		case err == nil:
			err = fmt.Errorf("a watch has got revision %d where %d was due", e.Kv.ModRevision, due)
		}
	}
	if w.fault == nil {
		w.fault = err
	}
}

// upTo waits for all changes up to a revision.
func (w *watcher) upTo(ctx context.Context, revision int64) (changes []string, fault error) {
	count := int(revision) - firstRevision + 1
	err := wait.Poll(ctx, func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if changes, fault = w.changes, w.fault; fault == nil && len(changes) < count {
			return fmt.Errorf("a watch has %d of %d changes", len(changes), count)
		}
		return nil
	})
	if err != nil {
		return nil, err
	} else if fault != nil {
		return nil, fault
	}
	return changes[:count], nil
}

// judgeWatches: all watches have seen the same changes, each once, and among them those that clients were told of.
func judgeWatches(ctx context.Context, watchers []*watcher, last int64, told map[int64]string) error {
	first, err := watchers[0].upTo(ctx, last)
	if err != nil {
		return err
	}
	for i, w := range watchers {
		if changes, err := w.upTo(ctx, last); err != nil {
			return err
		} else if !slices.Equal(changes, first) {
			return fmt.Errorf("watches 0 and %d have seen different changes", i)
		}
	}
	for revision, change := range told {
		if seen := first[revision-firstRevision]; seen != change {
			return fmt.Errorf("at revision %d watches have seen %s, and a client has done %s", revision, seen, change)
		}
	}
	before := map[string]bool{}
	for _, change := range first {
		value := written(change)
		if value != "" && before[value] {
			return fmt.Errorf("one request was executed twice: %s", change)
		}
		before[value] = true
	}
	return nil
}
