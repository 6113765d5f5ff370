package client

import (
	"cmp"
	"context"
	cryptorand "crypto/rand"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/claim"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

const (
	// recent is the age, in microseconds, up to which a block cannot expire soon: half the session table's grace period.
	recent = uint64(5 * time.Second / time.Microsecond)
	// A claim picks the block after the present. Collisions widen the choice, from firstSpread up to maxSpread blocks,
	// which end within the grace period. Beyond it the session table has less room.
	firstSpread, maxSpread = 4, 2048
	// maxSkew is how far the local clock may be from the replicas' time, in microseconds, to count as the present.
	maxSkew = uint64(time.Second / time.Microsecond)
	// reportWait is how long a claim waits for further reports if the first ones contradict the local clock.
	reportWait = 250 * time.Millisecond
	// After quickLosses, a client pauses before its next claim, for a time that grows up to maxClaimPause.
	quickLosses, maxClaimPause = 4, 200 * time.Millisecond
	// claimTimeout ends a claim, so that the next one is near the present again.
	claimTimeout = 30 * time.Second
	// maxWatched is how many topics the client assumes that a replica remembers for it. A replica has room for twice that.
	maxWatched = 32
)

// blocks is the numbers that this process owns and has not used (package claim). It is guarded by Client.mu.
type blocks struct {
	next     []uint64      // the first unused number of each block, in order of use
	epoch    uint32        // in which they were claimed
	newest   uint64        // first number of the block that was claimed last
	accepted uint64        // the replicas' last answer to awaitNumbers
	failure  error         // of the last claim that another one would not cure; a new value each time
	wanted   chan struct{} // a token when few numbers are left
}

func (b *blocks) left() (count uint64) {
	for _, seq := range b.next {
		count += claim.Block - seq%claim.Block
	}
	return count
}

func (b *blocks) low() bool { return b.left() < claim.Block/2 }

func (b *blocks) take() uint64 {
	seq := b.next[0]
	if b.next[0]++; b.next[0]%claim.Block == 0 {
		b.next = b.next[1:]
	}
	if b.low() {
		signal(b.wanted)
	}
	return seq
}

// has reports whether take may still return seq.
func (b *blocks) has(seq uint64) bool {
	return slices.ContainsFunc(b.next, func(next uint64) bool { return claim.First(seq) < next && next <= seq })
}

func (b *blocks) drop() { b.next = nil }

// dropWith drops all blocks if one of them contains seq.
func (b *blocks) dropWith(seq uint64) {
	if b.has(claim.First(seq) + claim.Block - 1) {
		b.drop()
	}
}

// enter drops the blocks of earlier epochs, because a reset or a forced reconfiguration may have undone their claims.
func (b *blocks) enter(epoch uint32) {
	if epoch > b.epoch {
		b.next, b.epoch = nil, epoch
	}
}

// choose returns the first number of the block to claim, after so many losses in a row. It prefers the block after the
// current one, which needs no new run in the session table, and then rising numbers.
func (b *blocks) choose(now uint64, losses int) uint64 {
	first, last := claim.First(now)+claim.Block, claim.First(now)+maxSpread*claim.Block
	if b.newest < now+recent {
		if losses == 0 && len(b.next) > 0 {
			return b.newest + claim.Block
		}
		first = max(first, b.newest+claim.Block)
	}
	if losses == 0 {
		return first
	}
	spread := min(uint64(firstSpread)<<(4*(min(losses, quickLosses)-1)), 1+(last-first)/claim.Block)
	return first + rand.N(spread)*claim.Block
}

// present returns the time after which to claim a block; 0 with too few reports. It prefers the local clock, because
// the replicas' time depends on which of them have reported, and can thus fall between two dials. reliable is false if
// Byzantine replicas may have chosen the result. The caller holds c.mu.
func (c *Client) present() (now uint64, reliable bool) {
	now, _ = c.reportedTimes()
	local := uint64(max(0, c.clock().UnixMicro()))
	if now != 0 && max(now, local)-min(now, local) <= maxSkew {
		return local, true
	}
	reported := 0
	for _, l := range c.links {
		if l.report.Time != 0 {
			reported++
		}
	}
	return now, reported >= min(2*c.config().F+1, len(c.links))
}

// awaitPresent waits briefly for a reliable result of present. The caller holds c.mu, which is released meanwhile.
func (c *Client) awaitPresent(life context.Context) (now uint64) {
	ctx, cancel := context.WithTimeout(life, reportWait)
	defer cancel()
	_ = c.await(ctx, func() bool {
		_, reliable := c.present()
		return reliable
	})
	now, _ = c.present()
	return now
}

// usableAt returns when the present reaches a block. Its numbers are not used earlier, so that the key's next dial
// claims a higher block. Only a shared key or a wrong clock puts a block far ahead, and numbers then have no order.
func usableAt(first, now uint64) time.Time {
	if first <= now || first > now+(firstSpread+1)*claim.Block {
		return time.Now()
	}
	return time.Now().Add(time.Duration(first-now) * time.Microsecond)
}

// claimBlocks claims a block whenever one is wanted.
func (c *Client) claimBlocks(life context.Context) {
	for losses, collisions := 0, 0; ; {
		select {
		case <-c.blocks.wanted:
		case <-life.Done():
			return
		}
		p := c.claimBlock(life, max(collisions, min(losses, 1))) // only other processes justify a block far ahead
		if p == nil || p.err == nil {
			losses, collisions = 0, 0
			continue
		}
		taken := p.update.Taken(c.config().F)
		if taken || p.update.Why() == clientwire.Unavailable { // or another number of the block is used
			collisions++
		}
		if losses++; losses <= quickLosses {
			continue
		}
		select {
		case <-time.After(min(time.Duration(losses)*10*time.Millisecond, maxClaimPause)):
		case <-life.Done():
		}
		if !taken { // the replicas' clocks may be far from the numbers that they accept
			_ = c.awaitNumbers(life)
		}
	}
}

// claimBlock submits one claim, and returns it when it has ended; nil if none is needed or possible.
func (c *Client) claimBlock(life context.Context, losses int) *Pending {
	var nonce claim.Nonce
	_, _ = cryptorand.Read(nonce[:]) // it never fails
	b, payload := &c.blocks, claim.Payload(nonce)
	expires := time.Now().Add(c.stretch(claimTimeout))
	p := &Pending{claims: true, urgent: true, expires: expires} // urgent updates may wait for it
	c.prepare(life, p, payload)
	c.mu.Lock()
	now := c.awaitPresent(life)
	if c.refusal(life) != nil || !b.low() || now == 0 { // a report wakes the waiting calls, which ask again
		c.mu.Unlock()
		return nil
	}
	p.seq, b.accepted = b.choose(cmp.Or(b.accepted, now), losses), 0
	for c.open[p.seq] != nil {
		p.seq += claim.Block
	}
	epoch, usable := b.epoch, usableAt(p.seq, now)
	c.add(p)
	c.mu.Unlock()
	failure := c.hand(p, payload)
	if failure != nil {
		c.resolve(p, failure)
	}
	p.done.wait()
	time.Sleep(time.Until(usable))
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.wake()
	if why := p.update.Why(); why != 0 && why != clientwire.Unavailable {
		failure = rejections[why]
	}
	if _, named := p.update.Agreed(); p.err == nil && named && max(epoch, p.result.Epoch) >= b.epoch {
		b.enter(p.result.Epoch)
		b.next, b.newest = append(b.next, p.seq+1), p.seq
		c.watch(p.seq + 1)
	} else if failure != nil {
		b.failure = fmt.Errorf("client: not submitted: cannot claim sequence numbers: %w", failure)
	}
	return p
}

// watch has all replicas send a number's stored result, and future ones of its topic. The caller holds c.mu.
func (c *Client) watch(seq uint64) {
	topic := claim.TopicOf(seq)
	c.watched = slices.DeleteFunc(c.watched, func(other claim.Topic) bool { return other == topic })
	c.watched = append(c.watched[max(0, len(c.watched)+1-maxWatched):], topic)
	for _, l := range c.links {
		l.watch(seq)
	}
}

// watch subscribes to a number's topic, if the connection needs that. The caller holds c.mu.
func (l *link) watch(seq uint64) {
	if l.report.current && l.report.Claims {
		l.send(clientwire.AppendWatch(nil, seq))
	}
}
