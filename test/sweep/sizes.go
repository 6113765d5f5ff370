package sweep

import (
	"context"
	"errors"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/lab/outcomecheck"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

const (
	burstUpdates = 6
	burstUplink  = 40_000_000 // bits per second

	runUpdates     = 160
	runResultBytes = 8 << 10
	replayRecords  = 128 // the most in one batch of a replay (docs/operate/capacity.md#memory)
)

// sized returns the number of an update with the given sizes. Such a number may be submitted more than once: the
// checker of outcomes tells the updates apart by their clients and sequence numbers.
func sized(payloadBytes, resultBytes int) uint64 {
	return sizedUpdate | uint64(payloadBytes)<<32 | uint64(resultBytes)
}

// sizesOf returns the sizes in bytes of an update's payload and result. Every third ordinary payload spans several
// sectors, so that its writes can be torn.
func sizesOf(update uint64) (payloadBytes, resultBytes int) {
	switch {
	case update >= sizedUpdate:
		return int((update - sizedUpdate) >> 32), int(uint32(update))
	case update == oversizedUpdate:
		return firstUpdateBytes + 8, entryBytes
	}
	return [...]int{4800, 8, 8}[update%3], [...]int{entryBytes, entryBytes, 5000, 0, entryBytes}[update%5]
}

// varySizes is the operation "sizes": payloads and results at their limits, a burst of the largest results on limited
// links, and a long run of sequential updates, which a restart then replays together.
func varySizes(c *cluster) {
	c.boot()
	c.connect()
	by, limit := outcomecheck.Client("client", c.client), c.config.Limits.UpdateBytes
	for _, update := range []uint64{sized(0, 0), sized(1, 1), sized(limit-1, limit), sized(limit, 0)} {
		c.expect(by, update, nil, c.patience())
	}
	c.expect(by, sized(limit+1, 0), client.ErrOversized, c.patience())
	c.traffic.Go(func() { c.expect(by, sized(8, clientwire.MaxResult+1), client.ErrResultLost, c.patience()) })
	c.expect(by, sized(8, entryBytes), nil, c.patience())
	c.traffic.Wait()

	c.setUplinks(burstUplink)
	const linkTime = burstUpdates * clientwire.MaxResult * 8 * time.Second / burstUplink
	for i := range burstUpdates {
		c.traffic.Go(func() { c.expect(by, sized(8, clientwire.MaxResult-i), nil, 2*linkTime) })
	}
	c.traffic.Wait()
	c.setUplinks(0)

	for range runUpdates {
		c.expect(by, sized(8, runResultBytes), nil, c.patience())
	}
	c.settle("after the long run")
	c.injector.arm()
	restarted := append([]*machine{c.machine("m4")}, c.followers()...)
	stopAll(restarted...)
	startAll(restarted...)
}

// expect submits an update, which must end with the given error or none. The checker of outcomes compares the result.
func (c *cluster) expect(by outcomecheck.Caller, update uint64, want error, within time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	u := c.outcomes.Submit(ctx, by, payload(update))
	if !errors.Is(u.Err, want) {
		payloadBytes, resultBytes := sizesOf(update)
		c.fatalf("a payload of %d bytes with a result of %d: error %v, want %v", payloadBytes, resultBytes, u.Err, want)
	}
}

func (c *cluster) setUplinks(bitsPerSecond int64) {
	for _, m := range c.replicas() {
		m.host.SetUplink(bitsPerSecond)
	}
}

// checkBatch fails the scenario if a replay has joined too many ordinals. No live batch of the sweep is that large.
func (p *Process) checkBatch(batch []app.Record) {
	if len(batch) > replayRecords && batch[0].Ordinal != batch[len(batch)-1].Ordinal {
		p.Fatalf("a batch has %d records, whose results must all be in memory at once", len(batch))
	}
}
