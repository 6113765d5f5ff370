package primetest_test

import (
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// TestRulesOfRecords: an application without snapshots gets each record with the protocol version of the record's own
// epoch: live, from the history after a restart or the loss of a disk, at a new follower, and from Replica.Watch.
//
//make:test-long
func TestRulesOfRecords(t *testing.T) { vtime.TestOn(t, vtime.NewNetwork(), testRulesOfRecords) }

func testRulesOfRecords(t *testing.T) {
	c := primetest.New(t, newTimeline, primetest.WithConfig(func(c *config.Cluster, _ *config.Node) { c.Rules = 7 }))
	conn := c.Client()
	var last uint64
	settings := []string{"", "rules=8", "rules=9", "limits.sessions=20000"}
	for _, setting := range settings {
		if setting != "" {
			c.Reconfigure(config.Edits{Settings: []string{setting}})
		}
		result, err := conn.Submit(t.Context(), []byte("after "+setting))
		if err != nil {
			t.Fatal(err)
		}
		last = result.Ordinal
	}
	check := func(path string, records []app.Record) {
		t.Helper()
		updates := 0
		for _, r := range records {
			want := 9
			if r.Epoch < 3 {
				want = 8
			}
			if r.Rules != want {
				t.Errorf("%s: ordinal %d of epoch %d has rules %d, want %d", path, r.Ordinal, r.Epoch, r.Rules, want)
			}
			if r.Update() {
				updates++
			}
		}
		if updates != len(settings) {
			t.Errorf("%s: %d updates, want %d", path, updates, len(settings))
		}
	}
	watch := func(r *prime.Replica) (all []app.Record) {
		for record, err := range r.Watch(t.Context(), 1) {
			if err != nil {
				t.Fatal(err)
			}
			if all = append(all, record); record.Ordinal == last && record.Index == record.Total {
				break
			}
		}
		return all
	}
	c.WaitConverged()
	check("live", c.App(1).all())
	check("Watch", watch(c.Replica(1)))

	follower, copied := c.Follower()
	if err := follower.Barrier(t.Context()); err != nil {
		t.Fatal(err)
	}
	check("follower", copied.all())

	c.Kill(2)
	c.Restart(2)
	c.WaitConverged()
	check("restart", c.App(2).all())

	c.LoseDisk(3)
	c.Restart(3)
	c.WaitConverged()
	check("lost disk", c.App(3).all())
}

// ticking is a timeline that requests ticks.
type ticking struct {
	timeline
	interval time.Duration
}

func (a *ticking) TickInterval() time.Duration { return a.interval }

func TestTicker(t *testing.T) {
	for name, x := range map[string]struct {
		requested, want time.Duration // want 0: no ticks
		option          primetest.Option
	}{
		"requested":      {requested: 3 * time.Second, want: 3 * time.Second},
		"too short":      {requested: time.Millisecond, want: time.Second},
		"none":           {},
		"shorter option": {time.Hour, 2 * time.Second, primetest.WithReplicaOptions(prime.WithTick(2 * time.Second))},
		"longer option":  {time.Second, time.Hour, primetest.WithReplicaOptions(prime.WithTick(time.Hour))},
		"rules 1": {requested: time.Second, option: primetest.WithConfig(func(c *config.Cluster, _ *config.Node) {
			c.Rules, c.Limits, c.NoReplicaUpdates = config.ReleaseRules, config.DefaultLimits(), false
			c.AnyClient, c.AnyReader, c.Readers = true, false, nil
		})},
	} {
		test := func(t *testing.T) {
			newApp := func(int, string) (*ticking, error) { return &ticking{interval: x.requested}, nil }
			a := primetest.New(t, newApp, primetest.WithSize(0, 0), x.option).App(1)
			if x.want > 0 && x.want < time.Hour {
				wantTicks(t, &a.timeline, x.want, 3)
				return
			}
			vtime.Elapse(3 * time.Second) // the first tick
			before := len(a.all())
			vtime.Elapse(10 * time.Second)
			if got := a.all()[before:]; len(got) > 0 {
				t.Errorf("an idle cluster has ordered %+v", got)
			}
		}
		t.Run(name, func(t *testing.T) { vtime.TestOn(t, vtime.NewNetwork(), test) })
	}
}
