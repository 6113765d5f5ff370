package monitor

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestUpdatesAreTimed: what own clients' updates took is known, and nothing else is taken for theirs, in a world whose
// clock is the test's.
func TestUpdatesAreTimed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := NewUpdates()
		own, other := wire.ClientID{1}, wire.ClientID{2}
		executed := func(d effect.Delivery) { u.execute(2, []effect.Delivery{d}) }
		u.tick()
		for seq := range uint64(200) {
			u.Accept(own, seq)
			if seq == 7 { // it went through a change of epochs
				<-time.After(3 * time.Second)
				u.Accept(own, seq)
			}
			<-time.After(10 * time.Millisecond)
			executed(effect.Delivery{Updates: []wire.Update{{Client: own, Seq: seq}, {Client: other, Seq: seq}},
				Origins: []group.ID{2, 3}})
		}
		u.Accept(own, 1000)
		u.Drop(effect.Refusal{Client: own, Seq: 1000, Why: effect.Overloaded})
		u.Accept(own, 1001)
		executed(effect.Delivery{Dropped: []effect.Refusal{{Client: own, Seq: 1001, Why: effect.Duplicate}}})
		if len(u.accepted) != 0 {
			t.Errorf("%d updates are still waited for", len(u.accepted))
		}
		u.tick()
		s := u.status()
		if len(s.Times) != 2 || s.Times[0] != (Bucket{Below: 1 << 24, Count: 199}) || s.Times[1].Count != 1 ||
			s.Executed != 400 || s.PerS != 80 || s.MeanMS == nil || *s.MeanMS != 25 || s.MostMS == nil ||
			*s.MostMS != 16.777216 {
			t.Errorf("%+v", s)
		}
		for range recently + 1 {
			<-time.After(time.Second)
			u.tick()
		}
		if s := u.status(); s.PerS != 0 || s.MeanMS != nil || s.Executed != 400 {
			t.Errorf("when nothing has happened for long: %+v", s)
		}
	})
}

// TestManyUpdates: what is remembered of updates under way has a limit, and what never ends leaves room in the end.
func TestManyUpdates(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := NewUpdates()
		for seq := range uint64(mostTimed + 10) {
			u.Accept(wire.ClientID{}, seq)
		}
		u.tick()
		if len(u.accepted) != mostTimed {
			t.Errorf("%d are remembered", len(u.accepted))
		}
		<-time.After(neverExecuted + time.Second)
		u.tick()
		if len(u.accepted) != 0 {
			t.Errorf("%d are waited for without end", len(u.accepted))
		}
	})
}

func TestStatusHasTheBound(t *testing.T) {
	t.Parallel()
	cfg := &config.Config{Node: config.LAN(), Cluster: config.Cluster{F: 1, Rules: 6, Limits: config.DefaultLimits()}}
	shared, err := host.NewShared(cfg.Cluster)
	if err != nil {
		t.Fatal(err)
	}
	var s Updates
	if s.setBound(shared, cfg, &Judgement{}); s.BoundMS != nil {
		t.Errorf("the bound is %v ms before any round trip is known", *s.BoundMS)
	}
	acceptable, limit := 40.0, 125.0
	s.setBound(shared, cfg, &Judgement{AcceptableMS: &acceptable, LimitMS: &limit})
	got := [...]float64{*s.BoundMS, s.ViewChangeMS, s.RestartMS, s.EpochChangeMS}
	if want := [...]float64{791, 1127, 2127, 2166}; got != want {
		t.Errorf("terms %v, want %v", got, want)
	}
}
