package soak

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/cluster"
)

// TestOnlyRecoveryStopsTheClock checks how much of a period counts while some replicas never receive a checkpoint.
func TestOnlyRecoveryStopsTheClock(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name           string
		behind         int
		fault, excused bool
	}{
		{"the quorum needs a recovering replica", 2, true, true},
		{"the quorum can spare it", 1, true, false},
		{"no injected fault explains the lag", 2, false, false},
	} {
		o := &Options{Seed: 1}
		p := drawPlan(o)
		p.group, p.attacks, p.commit, p.snapshot = group.MustNew(1, 0), nil, time.Millisecond, time.Millisecond
		s, err := newSimulation(o, p)
		if err != nil {
			t.Fatal(err)
		}
		s.epoch.History.Entries = make([]cluster.Entry, s.settings.Limits.History+1)
		for _, r := range s.replicas[c.behind:] {
			r.App.Ordinal = uint64(len(s.epoch.History.Entries))
		}
		if c.fault {
			s.changed()
		}
		for range 20 {
			s.Now = s.Now.Add(time.Second)
			s.serve(time.Second)
		}
		want := 20 * time.Second
		if c.excused {
			want -= s.recovery().Truncate(time.Second)
		}
		if s.served != want {
			t.Errorf("%s: %v count, want %v", c.name, s.served, want)
		}
	}
}
