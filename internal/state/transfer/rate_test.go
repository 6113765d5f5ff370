package transfer

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/state/merkle"
)

// TestTransferUsesALowRate checks that a transfer is neither faster than the rate, nor much slowed by timeouts when a
// block takes seconds. One of three peers is silent. Blocks and rates are scaled down alike.
func TestTransferUsesALowRate(t *testing.T) {
	t.Parallel()
	for originRate, perBlock := range map[int]time.Duration{16 << 10: 8 * time.Second, 128 << 10: 4 * time.Second,
		512 << 10: time.Second} {
		const blocks = 80
		app := state(1, blocks*testBlock)
		r, target := newRig(t, 4, 1, Options{}, app)
		for id, store := range r.stores {
			r.servers[id] = NewServer(ServerOptions{N: 4, Store: store, Credit: DefaultCredit / merkle.Size * testBlock,
				Rate: RateFor(originRate) * testBlock / merkle.Size})
		}
		r.liars[4], r.delay = silent, 50*time.Millisecond
		r.fetcher.Start(r.now, target)
		took, done := r.run(time.Hour)
		if ideal := blocks / 2 * perBlock; !done || took < ideal*3/4 || took > ideal*5/4 {
			t.Errorf("origin_rate %d: done %v after %v, want about %v", originRate, done, took, ideal)
		}
	}
}
