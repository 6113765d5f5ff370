package transfer

import (
	"context"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/merkle"
)

// Outline is a checkpoint without its blocks. The checkpoint's digest proves all of it.
type Outline struct {
	Manifest merkle.Manifest
	Leaves   []wire.Digest
}

// Outline fetches the outline of a stable checkpoint. It returns false if ctx ends first, or if a transfer of blocks
// is in progress or begins.
func (a *Agent) Outline(ctx context.Context, t Target) (o Outline, ok bool) {
	result := make(chan Outline, 1)
	a.mu.Lock()
	a.fetcher.startOutline(a.clock.Now(), t, result)
	a.mu.Unlock()
	a.rouse()
	select {
	case o, ok = <-result:
	case <-ctx.Done():
		a.mu.Lock()
		defer a.mu.Unlock()
		if a.fetcher.outline == result {
			a.fetcher.endOutline()
		}
	}
	return o, ok
}

// startOutline begins a transfer that ends after the leaves. It closes result when that has ended.
func (f *Fetcher) startOutline(now clock.Instant, t Target, result chan<- Outline) {
	if f.endOutline(); f.phase != idle && f.phase != failed {
		close(result)
		return
	}
	f.outline = result
	f.begin(now, t)
	f.step(now)
}

// endOutline ends the transfer of an outline, if there is one.
func (f *Fetcher) endOutline() {
	if f.outline == nil {
		return
	}
	close(f.outline)
	f.enter(idle, 0)
	f.close()
	f.outline, f.due = nil, clock.Never
}
