//go:build !race

package rules_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/lab/storage/storagetest"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestReplayIsTheCore: where a core has to decide again, what a log gives is the core that wrote it, in everything,
// whatever happened to it: it led and was replaced, peers asked it for what they had missed, it stood still, messages
// were lost and repeated. Deadlines count, too: from them a core tells that it stood still, and with that it measures
// the leader.
func TestReplayIsTheCore(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	for number := 1; number <= rules.Newest; number++ {
		under, err := rules.Of(number)
		if err != nil {
			t.Fatal(err)
		}
		if under.Facts { // what its logs give, worlds of package sim compare
			if under = under.Former; under == nil {
				continue
			}
		}
		for seed := range uint64(4) {
			t.Run(fmt.Sprintf("rules %d, seed %d", number, seed), func(t *testing.T) {
				t.Parallel()
				c := newClusterUnder(t, under, seed, nil)
				troubled(c)
				views := uint64(0)
				for _, r := range c.all {
					views = max(views, r.Status().View)
					if err := imageIsComplete(c, r); err != nil {
						t.Errorf("the image of %s gives another core: %v", r.id, err)
					}
					again, err := replayed(c, r)
					if err != nil {
						t.Errorf("%s cannot start again: %v", r.id, err)
					} else if err := c.rules.Same(r.Core, again); err != nil {
						t.Errorf("the log of %s gives another core: %v", r.id, err)
					}
				}
				if s := c.all[3].Status(); s.Executed < 200 || views < 2 {
					t.Errorf("r4 has executed %d, in view %d: the run does not try what it should", s.Executed, views)
				}
			})
		}
	}
}

// TestLogsOfRelease1: release 1 left questions out of its logs, although they decide when a core wants to be stepped,
// and by that whether it stood still. So a replay may have measured the leader otherwise, which binds nobody: the
// replica starts again.
func TestLogsOfRelease1(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	for seed := uint64(7); seed <= 9; seed++ { // 8 measures otherwise
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, 1, seed, func(cfg *core.Config) { cfg.Limits.OrdinalWindow, cfg.Limits.History = 4, 4000 })
			c.forgets = true
			standsStill(c, 300+int(seed))
			for _, r := range c.all {
				again, err := replayed(c, r)
				if err != nil {
					t.Errorf("%s cannot start again: %v", r.id, err)
				} else if a, b := r.Status(), again.Status(); a.Executed != b.Executed || a.View != b.View ||
					a.Ordered != b.Ordered {
					t.Errorf("%s was at %+v, and its log gives %+v", r.id, a, b)
				}
			}
		})
	}
}

// standsStill lets r3 stand still while it waits for the leader's answer to a ping, and has questions of r4, which was
// away for some requests, that it may not answer yet.
func standsStill(c *cluster, requests int) {
	pinged, asks := clock.Instant(0), 0
	c.lost = func(from, to group.ID, kind wire.Kind) bool { return from == 4 || to == 4 }
	c.submit(c.all[1], 50_000, 3*time.Millisecond, time.Duration(requests)*3*time.Millisecond)
	c.lost = func(from, to group.ID, kind wire.Kind) bool {
		switch {
		case from == 3 && kind == wire.KindPing:
			pinged = c.now
		case from == 3 && kind == wire.KindSegment:
			asks--
		case from == 4 && to == 3 && kind == wire.KindSegmentAsk:
			asks++
		}
		return false
	}
	for until := c.now.Add(time.Second); c.now < until; c.run(250 * time.Microsecond) {
		if asks > 0 && pinged > 0 && c.now.Sub(pinged) < time.Millisecond {
			c.all[2].frozen = c.now.Add(33 * time.Millisecond)
			break
		}
	}
	c.run(time.Second)
}

// troubled lets replicas go through everything that a log has to bring back.
func troubled(c *cluster) {
	c.submit(c.all[1], 100, 20*time.Millisecond, time.Second)
	away := func(from, to group.ID, _ wire.Kind) bool { return from == 4 || to == 4 }
	c.lost = away
	c.submit(c.all[1], 20_000, 3*time.Millisecond, time.Second)
	c.lost = func(group.ID, group.ID, wire.Kind) bool { return c.rng.IntN(30) == 0 }
	for range 40 { // r4 catches up while others stand still now and then
		r := c.all[c.rng.IntN(len(c.all))]
		r.frozen = c.now.Add(time.Duration(c.rng.IntN(50)) * time.Millisecond)
		c.submit(c.all[c.rng.IntN(len(c.all))], 1000, 5*time.Millisecond, 60*time.Millisecond)
	}
	c.lost = func(from, _ group.ID, _ wire.Kind) bool { return from == 1 } // r1 leads
	c.submit(c.all[2], 100, 20*time.Millisecond, time.Second)
	c.lost = nil
	c.submit(c.all[2], 100, 20*time.Millisecond, time.Second)
}

// replayed is what a replica's log gives.
func replayed(c *cluster, r *replica) (rules.Core, error) {
	log := storagetest.InMemory(c.t)
	if err := log.Commit(c.records(r)); err != nil {
		return nil, err
	}
	again, err := c.rules.New(r.cfg)
	if err != nil {
		return nil, err
	}
	same := func(m wire.Message) wire.Message { return m }
	p := wal.NewReplay(wire.Header{Sender: r.id, Epoch: 1, Incarnation: 1}, same, c.limits, r.worker.Do)
	var out effect.Output
	err = p.Run(log, func(e wal.Entry) error {
		again.Step(e.Now, e.Input, &out)
		p.Said(out.Sends, out.Jobs)
		out.Reset()
		return nil
	})
	return again, err
}

// imageIsComplete checks that a core equals the core that is read from its image. The images of release 1 omit some
// fields, so this fails if its core has changed one of them.
func imageIsComplete(c *cluster, r *replica) error {
	taken, err := c.rules.Take(&rules.Kept{Core: r.Core}, wire.Header{})
	if err != nil {
		return err
	}
	kept, err := c.rules.Read(taken.Append(nil), c.limits, r.cfg)
	if err != nil {
		return err
	}
	return c.rules.Same(r.Core, kept.Core)
}
