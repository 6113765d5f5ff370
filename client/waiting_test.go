package client

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/numbering"
	"github.com/primebft/prime/internal/rpc/outcome"
)

// A refused update is sent again under its number, and a call that the throttle delays follows it.
func TestCallsWaitOutAnOverload(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := unconnected(t, 8)
		p, _ := c.SubmitAsync(t.Context(), nil)
		refuseAsOverloaded(c, p, 1, 2, 3, 4)
		delayed := make(chan error, 1)
		go func() {
			_, err := c.SubmitAsync(t.Context(), nil)
			delayed <- err
		}()
		elapse(c, time.Second)
		if got := copies(c, max(1, len(p.frame))); !slices.Equal(got, []int{2, 1, 1, 1}) || len(delayed) != 0 {
			t.Fatalf("copies %v, outcome %v, %d calls returned", got, p.err, len(delayed))
		}
		succeed(c, p)
		if err := errors.Join(p.err, <-delayed); err != nil {
			t.Error(err)
		}
	})
}

// A Byzantine replica can keep an update that it refuses, so only one that was never sent is known not to be executed.
func TestSentUpdateHasUnknownOutcome(t *testing.T) {
	t.Parallel()
	for why, cause := range map[clientwire.Why]error{
		clientwire.Overloaded: ErrOverloaded, clientwire.Oversized: ErrOversized, clientwire.NotClient: ErrNotAdmitted,
		clientwire.BadSignature: ErrBadSignature, clientwire.Expired: ErrSessionExpired,
		clientwire.ResultLost: ErrResultLost, // of a number that the client does not own
	} {
		for _, opts := range [][]Option{nil, {FailFast()}} {
			c := unconnected(t, 8)
			p, _ := c.SubmitAsync(t.Context(), nil, opts...)
			for _, l := range c.links {
				c.refused(l, clientwire.Refused{Seq: p.seq, Why: why})
			}
			if c.review(p.expires); !errors.Is(p.err, ErrOutcomeUnknown) || !errors.Is(p.err, cause) {
				t.Errorf("%v: %v", why, p.err)
			}
		}
	}
}

// One replica decides neither how updates are numbered, nor the time, nor that the key may not write.
func TestReportsNeedACorrectReplica(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := undecided(t, 8)
		c.numbers.AddBlock(numbering.Claim{}, 1)
		correct := report{epoch: 1, Progress: clientwire.Progress{Ordinal: 5, Time: 7, Writes: true, Claims: true}}
		c.reported(c.links[0], report{epoch: 9, Progress: clientwire.Progress{Ordinal: 99, Time: 99, Stale: true}})
		c.reported(c.links[1], correct)
		now, _ := c.clusterTime().Present(time.Now())
		if now != 7 || c.numbers.Available() || c.reports.readOnly || c.reports.position.Ordinal != 0 {
			t.Errorf("time %d, numbering %d, %+v", now, c.numbers.Mode(), c.reports)
		}
		c.reported(c.links[2], correct)
		if c.numbers.Mode() != numbering.ByBlocks || !c.numbers.Available() || c.reports.position.Ordinal != 5 {
			t.Errorf("numbering %d, %+v", c.numbers.Mode(), c.reports)
		}
		stale, later := correct, correct
		stale.Stale, later.epoch = true, 2
		for _, r := range []report{stale, later} {
			c.numbers.AddBlock(numbering.Claim{}, 1)
			if c.reported(c.links[1], r); c.numbers.Available() {
				t.Errorf("the block survives %+v", r)
			}
		}
	})
}

// A correct replica has entered another epoch alone. That must not confirm a Byzantine replica's ordinal, which would
// make every result look like that of an earlier update.
func TestPositionNeedsOneEpoch(t *testing.T) {
	t.Parallel()
	c, want := unconnected(t, 8), outcome.Position{Epoch: 1, Ordinal: 5}
	c.locate([]outcome.Position{{Epoch: 2, Ordinal: 5}, {Epoch: 1, Ordinal: 1 << 63}, want, want})
	if c.reports.position != want {
		t.Errorf("position %+v", c.reports.position)
	}
}

// All replicas are restored from copies at ordinal 3. The client notices the lost connections together, or in turn.
func TestUpdateAfterRestoreFromCopies(t *testing.T) {
	t.Parallel()
	at := func(ordinal uint64) report {
		return report{epoch: 1, Progress: clientwire.Progress{Ordinal: ordinal, Writes: true}}
	}
	for lostTogether := range 5 {
		for _, later := range []uint64{3, 60} { // the ordinal at which the client reaches the second replica
			c := unconnected(t, 8)
			for _, l := range c.links {
				c.reported(l, at(52))
			}
			p, _ := c.SubmitAsync(t.Context(), nil)
			for _, l := range c.links[:lostTogether] {
				c.linkDown(l)
			}
			for i, ordinal := range []uint64{3, later, later, later} {
				var r clientwire.Reply
				r.Seq, r.Epoch, r.Ordinal, r.Payload = p.seq, 1, 4, p.update.Payload
				c.linkDown(c.links[i])
				c.reported(c.links[i], at(ordinal))
				c.reply(c.links[i], &r, [32]byte{})
			}
			if c.review(p.expires); !errors.Is(p.err, ErrOutcomeUnknown) || c.reports.position.Ordinal > later {
				t.Errorf("%d lost together, ordinal %d: %v; position %+v", lostTogether, later, p.err, c.reports.position)
			}
		}
	}
}

func TestResumeOfARefusedPayloadEnds(t *testing.T) {
	t.Parallel()
	c := unconnected(t, 8)
	p, err := c.Resume(t.Context(), 7, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range c.links {
		c.refused(l, clientwire.Refused{Seq: p.seq, Why: clientwire.BadSignature})
	}
	if !errors.Is(p.err, ErrBadSignature) || errors.Is(p.err, ErrOutcomeUnknown) {
		t.Errorf("got %v, want only ErrBadSignature", p.err)
	}
}

// Restored copies execute the update at ordinal 4. The epoch ends before the call does.
func TestEpochChangeAfterRestoreFromCopies(t *testing.T) {
	t.Parallel()
	c := unconnected(t, 8)
	connect := func(epoch uint32, ordinal uint64) {
		for _, l := range c.links {
			c.reported(l, report{epoch: epoch, Progress: clientwire.Progress{Ordinal: ordinal, Writes: true}})
		}
	}
	drop := func() {
		for i, l := range c.links {
			c.config().Replicas[i], l.up = l.replica, false
			c.linkDown(l)
		}
	}
	connect(1, 52)
	p, _ := c.SubmitAsync(t.Context(), nil)
	answer := func() {
		for _, l := range c.links {
			var r clientwire.Reply
			r.Seq, r.Epoch, r.Ordinal, r.Payload = p.seq, 1, 4, p.update.Payload
			c.reply(l, &r, [32]byte{})
		}
	}
	drop()
	connect(1, 3)
	drop()
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	c.life = ended // the new links must not dial
	c.rebuildLinks()
	c.running.Wait()
	c.life = t.Context()
	c.reconsider(c.config(), c.config())
	connect(2, 6)
	if answer(); p.update.State() != outcome.Expired {
		t.Errorf("state %d, want an unknown outcome", p.update.State())
	}
}
