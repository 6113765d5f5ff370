package soak

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/group"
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
		p := drawLife(o)
		p.group, p.liars, p.commit, p.snapshot = group.MustNew(1, 0), nil, time.Millisecond, time.Millisecond
		l, err := newLife(o, p)
		if err != nil {
			t.Fatal(err)
		}
		j := &l.judge
		j.ordinals = make([][32]byte, p.limits.History+1)
		for _, d := range l.lives[c.behind:] {
			d.state.Ordinal = uint64(len(j.ordinals))
		}
		if c.fault {
			j.changed()
		}
		for range 20 {
			l.now = l.now.Add(time.Second)
			j.serve(time.Second)
		}
		want := 20 * time.Second
		if c.excused {
			want -= l.recovery().Truncate(time.Second)
		}
		if j.served != want {
			t.Errorf("%s: %v count, want %v", c.name, j.served, want)
		}
	}
}
