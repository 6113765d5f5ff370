package client

import (
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/claim"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/numbering"
	"github.com/primebft/prime/internal/rpc/router"
	"github.com/primebft/prime/internal/sys/chans"
)

const (
	// reportWait is how long a claim waits for further reports if the first ones contradict the local clock.
	reportWait = 250 * time.Millisecond
	// claimTimeout ends a claim, so that the next one is near the present again.
	claimTimeout = 30 * time.Second
	// maxWatched is how many topics the client assumes that a replica remembers for it. A replica has room for twice that.
	maxWatched = 32
)

// awaitPresent waits briefly for a reliable present time. The caller holds c.mu, which is released meanwhile.
func (c *Client) awaitPresent(life context.Context) (present uint64) {
	ctx, cancel := context.WithTimeout(life, reportWait)
	defer cancel()
	_ = c.await(ctx, func() bool {
		_, reliable := c.clusterTime().Present(c.clock())
		return reliable
	})
	present, _ = c.clusterTime().Present(c.clock())
	return present
}

// claimBlocks claims a block whenever one is wanted.
func (c *Client) claimBlocks(life context.Context) {
	var losses numbering.Losses
	for {
		select {
		case <-c.blockWanted:
		case <-life.Done():
			return
		}
		p := c.claimBlock(life, losses)
		if p == nil || p.err == nil {
			losses = numbering.Losses{}
			continue
		}
		taken := p.update.Taken(c.config().F)
		pause := losses.Add(taken || p.update.Why() == clientwire.Unavailable) // or another number of the block is used
		if pause == 0 {
			continue
		}
		_ = chans.Sleep(life, pause)
		if !taken { // the replicas' clocks may be far from the numbers that they accept
			_ = c.awaitSurvey(life)
		}
	}
}

// claimBlock submits one claim, and returns it when it has ended; nil if none is needed or possible.
func (c *Client) claimBlock(life context.Context, losses numbering.Losses) *Pending {
	var nonce claim.Nonce
	_, _ = rand.Read(nonce[:]) // it never fails
	payload := claim.Payload(nonce)
	expires := time.Now().Add(c.stretch(claimTimeout))
	p := &Pending{claims: true, route: router.Route{Urgent: true}, expires: expires} // urgent updates may wait for it
	c.prepare(life, p, payload, nil)
	c.mu.Lock()
	present := c.awaitPresent(life)
	if c.refusal(life) != nil || !c.numbers.NeedsBlock() || present == 0 {
		c.mu.Unlock()
		return nil // a report wakes the waiting calls, which ask again
	}
	plan := c.numbers.PlanClaim(present, losses, time.Now())
	p.seq = plan.Seq
	c.add(p)
	c.mu.Unlock()
	failure := c.hand(p, payload)
	if failure != nil {
		c.resolve(p, failure)
	}
	p.done.wait()
	time.Sleep(time.Until(plan.UsableAt))
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.wake()
	if why := p.update.Why(); why != 0 && why != clientwire.Unavailable {
		failure = rejections[why]
	}
	_, named := p.update.Agreed()
	added := p.err == nil && named && c.numbers.AddBlock(plan, p.result.Epoch)
	if added {
		c.watch(p.seq + 1)
	} else if failure != nil {
		c.claimFailure = fmt.Errorf("client: not submitted: cannot claim sequence numbers: %w", failure)
	}
	return p
}

// watch has all replicas send a number's stored result, and future ones of its topic. The caller holds c.mu.
func (c *Client) watch(seq uint64) {
	topic := claim.TopicOf(seq)
	if seq != claim.First(seq) && !slices.Contains(c.watched, topic) {
		c.noteNewTopic(topic)
	}
	c.watched = slices.DeleteFunc(c.watched, func(other claim.Topic) bool { return other == topic })
	c.watched = append(c.watched[max(0, len(c.watched)+1-maxWatched):], topic)
	for _, l := range c.links {
		l.watch(seq)
	}
}

// newTopic is a subscription that may still be on its way to a replica.
type newTopic struct {
	topic claim.Topic
	until time.Time // an update that is sent before this time can be executed before the Watch arrives
}

// noteNewTopic records by how much each replica gets a Watch later than the nearest one. The caller holds c.mu.
func (c *Client) noteNewTopic(topic claim.Topic) {
	trips, nearest := make([]time.Duration, len(c.links)), time.Duration(math.MaxInt64)
	for i, l := range c.links {
		l.mu.Lock()
		if trips[i] = l.trips.shortest(); l.up {
			nearest = min(nearest, trips[i])
		}
		l.mu.Unlock()
	}
	for i, l := range c.links {
		l.newTopic = newTopic{topic, time.Now().Add(trips[i] - nearest)}
	}
}

// watchEarly asks for an update's result at the replicas that may not have its topic yet. A Watch fetches only the
// stored result of its own number, so the others would be missing until a retry. The caller holds c.mu.
func (c *Client) watchEarly(seq uint64, now time.Time) {
	for _, l := range c.links {
		if l.newTopic.topic == claim.TopicOf(seq) && now.Before(l.newTopic.until) {
			l.watch(seq)
		}
	}
}

// watch subscribes to a number's topic, if the connection needs that. The caller holds c.mu.
func (l *link) watch(seq uint64) {
	if l.report.current && l.report.Claims {
		l.send(clientwire.AppendWatch(nil, seq))
	}
}
