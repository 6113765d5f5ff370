package numbering

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/claim"
)

func TestNextBlockIsClaimedHalfwayAndFollows(t *testing.T) {
	f, first := newFixture(ByBlocks), present+claim.Block
	for i := uint64(1); i < claim.Block; i++ {
		got := f.Take()
		if got != first+i || f.wanted != (i == claim.Block/2) {
			t.Fatalf("number %d is %d, block wanted %v", i, got, f.wanted)
		}
		if f.wanted {
			f.wanted = false
			f.AddBlock(f.PlanClaim(present+hour, Losses{}, now), 1)
		}
	}
	got := f.Take()
	if got != first+claim.Block+1 {
		t.Errorf("the second block starts at %d", got)
	}
}

func TestWhenBlocksAreDropped(t *testing.T) {
	const first = present + claim.Block
	for name, x := range map[string]struct {
		event func(*fixture)
		kept  bool
	}{
		"same epoch":          {func(f *fixture) { f.EnterEpoch(1) }, true},
		"later epoch":         {func(f *fixture) { f.EnterEpoch(2) }, false},
		"stale for f":         {func(f *fixture) { f.NoteReport(1, true); f.NoteReport(2, false) }, true},
		"stale for f+1":       {func(f *fixture) { f.NoteReport(1, true); f.NoteReport(2, true) }, false},
		"other block refused": {func(f *fixture) { f.DropRefused(first - 1) }, true},
		"this block refused":  {func(f *fixture) { f.DropRefused(f.Take()) }, false},
		"recent":              {func(f *fixture) { f.DropOld(clusterAt(first + recent)) }, true},
		"old":                 {func(f *fixture) { f.DropOld(clusterAt(first + recent + 1)) }, false},
	} {
		f := newFixture(ByBlocks)
		x.event(f)
		kept := f.Available()
		if kept != x.kept {
			t.Errorf("%s: kept %v", name, kept)
		}
	}
}

func TestClaimOfAnEndedEpochAddsNoBlock(t *testing.T) {
	for executedIn, want := range map[uint32]bool{1: false, 2: true} {
		f := newFixture(ByBlocks)
		plan := f.PlanClaim(present, Losses{}, now)
		f.EnterEpoch(2)
		added, available := f.AddBlock(plan, executedIn), f.Available()
		if added != want || available != want {
			t.Errorf("executed in epoch %d: added %v, available %v", executedIn, added, available)
		}
	}
}

// A survey places one claim. Only a block near the present is waited for.
func TestClaimAfterASurvey(t *testing.T) {
	f := newFixture(Undecided)
	f.inFlight = present + claim.Block
	f.BeginSurvey(now)
	f.NoteAnswer(1, 2*present, now)
	f.NoteAnswer(2, 2*present, now)
	f.NoteAnswer(3, 2*present, now)
	f.EndSurvey(nil, now)
	for _, want := range []Claim{
		{Seq: 2*present + claim.Block, UsableAt: now},
		{Seq: present + 2*claim.Block, UsableAt: now.Add(2 * claim.Block * time.Microsecond)},
	} {
		got := f.PlanClaim(present, Losses{}, now)
		if got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

func TestLossesWithoutCollisionsPauseButStayNear(t *testing.T) {
	for count, want := range map[int]time.Duration{4: 0, 5: 50 * time.Millisecond, 99: 200 * time.Millisecond} {
		var losses Losses
		var pause time.Duration
		for range count {
			pause = losses.Add(false)
		}
		ahead := newFixture(Undecided).PlanClaim(present, losses, now).Seq - present
		if pause != want || ahead > firstSpread*claim.Block {
			t.Errorf("after %d losses, the pause is %v, and the block is %d µs ahead", count, pause, ahead)
		}
	}
}

func TestLostClaimsRiseWithinTheGracePeriod(t *testing.T) {
	const grace = 2 * recent
	b := blocks{newest: claim.First(present + recent - 1)}
	for i := range 1000 {
		if first := b.choose(present, i%8); first <= b.newest || first+claim.Block+maxSkew > present+grace {
			t.Fatalf("after %d losses, the block is %d µs ahead", i%8, first-present)
		}
	}
}

func TestPresentDoesNotDependOnTheFirstReports(t *testing.T) {
	for name, x := range map[string]struct {
		times    []uint64
		want     uint64
		reliable bool
	}{
		"one report":        {[]uint64{present, 0, 0, 0}, 0, false},
		"skewed replica":    {[]uint64{present, present - 1e6, 0, 0}, present, true},
		"false early time":  {[]uint64{present, present - hour, 0, 0}, present - hour, false},
		"outvoted":          {[]uint64{present, present - hour, present, 0}, present, true},
		"wrong local clock": {[]uint64{present, present - hour, present - hour, 0}, present - hour, true},
		"only two replicas": {[]uint64{present, present - hour}, present - hour, true},
	} {
		got, reliable := NewClusterTime(x.times, 1).Present(now)
		if got != x.want || reliable != x.reliable {
			t.Errorf("%s: got %d, %v; want %d, %v", name, got, reliable, x.want, x.reliable)
		}
	}
}
