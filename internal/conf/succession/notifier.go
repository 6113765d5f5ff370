package succession

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/chans"
)

const (
	// maxQueued is how many entered epochs wait for the callback. The oldest is dropped, and later fetched again.
	maxQueued = 8
	// CloseTimeout is how long a party that is closing still fetches configurations.
	CloseTimeout = 2 * time.Second
)

// Notifier passes configurations to a program's OnChange callback, one at a time and in order. A party enters the
// current epoch directly, so the notifier fetches the epochs in between, on its own goroutine. The methods of a nil
// Notifier do nothing.
type Notifier struct {
	search   Search
	onChange func(config.Cluster)
	skip     bool
	log      *slog.Logger
	fetching context.Context
	stop     context.CancelFunc
	progress chan struct{} // a token when a call has begun or returned

	mu    sync.Mutex
	last  uint32           // the last epoch that was reported or skipped
	queue []config.Cluster // entered and not yet reported
	idle  chan struct{}    // closed when the goroutine ends; nil while none runs
}

// NewNotifier returns a notifier for the epochs after the anchor of s, or nil if onChange is nil. With skip, it fetches
// nothing.
func NewNotifier(s Search, onChange func(config.Cluster), skip bool, log *slog.Logger) *Notifier {
	if onChange == nil {
		return nil
	}
	n := &Notifier{search: s, onChange: onChange, skip: skip, log: log, last: s.Anchor.Epoch,
		progress: make(chan struct{}, 1)}
	n.fetching, n.stop = context.WithCancel(context.Background())
	if skip {
		n.stop()
	}
	return n
}

// Add queues an epoch that the party has verified. It reports whether the call is immediate, because no fetch and no
// other call precedes it.
func (n *Notifier) Add(entered config.Cluster) (immediate bool) {
	if n == nil {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.queue) == maxQueued {
		n.queue = slices.Delete(n.queue, 0, 1)
	}
	n.queue = append(n.queue, entered)
	if n.idle != nil {
		return false
	}
	n.idle = make(chan struct{})
	go n.run()
	return !n.mustFetch()
}

// Wait returns when the calls for all added epochs have returned.
func (n *Notifier) Wait() {
	if idle := n.busy(); idle != nil {
		<-idle
	}
}

// WaitWhileProgressing is Wait, but also returns when the context ends, or when no call has begun or returned for the
// given time. The calls continue. Only one goroutine may use it.
func (n *Notifier) WaitWhileProgressing(ctx context.Context, patience time.Duration) {
	for idle := n.busy(); idle != nil; {
		select {
		case <-n.progress:
			continue
		case <-idle:
		case <-time.After(patience):
		case <-ctx.Done():
		}
		return
	}
}

// busy returns a channel that is closed after the last queued call, or nil if there is none.
func (n *Notifier) busy() <-chan struct{} {
	if n == nil {
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.idle
}

func (n *Notifier) call(c config.Cluster) {
	chans.Wake(n.progress)
	n.onChange(c)
	chans.Wake(n.progress)
}

// Close is Wait, but skips the epochs that it has not fetched by the deadline. No Add may follow.
func (n *Notifier) Close(deadline time.Time) {
	if n == nil {
		return
	}
	defer time.AfterFunc(time.Until(deadline), n.stop).Stop()
	n.Wait()
}

// mustFetch reports whether an epoch is missing before the first queued one. The caller holds n.mu.
func (n *Notifier) mustFetch() bool { return n.queue[0].Epoch > n.last+1 && n.fetching.Err() == nil }

func (n *Notifier) run() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for g := (gap{after: n.last}); len(n.queue) > 0; {
		if n.mustFetch() {
			n.fetchNext(&g)
			continue
		}
		entered := n.queue[0]
		n.queue, n.last = slices.Delete(n.queue, 0, 1), entered.Epoch
		n.mu.Unlock()
		if expected := g.after + g.fetched + 1; entered.Epoch > expected && !n.skip {
			n.log.Warn("OnChange skips epochs that could not be fetched", "count", entered.Epoch-expected,
				"before", entered.Epoch)
		}
		n.call(entered)
		n.mu.Lock()
		g = gap{after: n.last}
	}
	close(n.idle)
	n.idle = nil
}

// fetchNext makes one attempt to report the first missing epoch. The caller holds n.mu, which is released meanwhile.
func (n *Notifier) fetchNext(g *gap) {
	s, epoch, end := n.search, n.last+1, n.queue[0].Epoch
	s.Anchor = n.queue[len(n.queue)-1] // the keys of earlier epochs may be retired
	n.mu.Unlock()
	c, next := g.fetch(n.fetching, s, epoch, end)
	if c != nil {
		n.call(*c)
	}
	n.mu.Lock()
	n.last = next - 1
}
