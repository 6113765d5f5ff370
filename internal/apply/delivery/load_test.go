package delivery

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/app"
)

func TestSpeedOfTheApplication(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		calls              [][2]int // updates and milliseconds
		perUpdate, perCall time.Duration
	}{
		"each update":   {[][2]int{{1, 2}, {100, 200}, {400, 800}}, 2 * ms, 0},
		"both":          {[][2]int{{1, 52}, {100, 250}, {400, 850}}, 2 * ms, 50 * ms},
		"a new delay":   {[][2]int{{1, 0}, {1, 0}, {1, 300}, {150, 300}, {150, 300}}, ms / 2, 300 * ms},
		"one long call": {[][2]int{{100, 200}, {100, 200}, {1, 60000}}, 2 * ms, 0},
		"a busy CPU":    {[][2]int{{100, 200}, {100, 200}, {30, 180}}, 2 * ms, 0},
		"similar sizes": {[][2]int{{51, 400}, {51, 400}, {51, 400}, {50, 400}, {50, 400}, {50, 400}}, 8 * ms, 0},
		"no-ops":        {[][2]int{{100, 200}, {0, 0}, {0, 0}}, 2 * ms, 0},
	} {
		var s speed
		for _, call := range c.calls {
			s.note(call[0], time.Duration(call[1])*ms)
		}
		if s.perUpdate() != c.perUpdate || s.perCall != c.perCall {
			t.Errorf("%s: %v for each update and %v for each call", name, s.perUpdate(), s.perCall)
		}
	}
}

// withBacklog returns r1, whose application has yet to execute so many records.
func withBacklog(records uint64) *stepper {
	s := newStepper(&gauge{}, nil).roomy()
	s.execute(1, records)
	return s
}

// TestFairShare gives r1 a backlog of 400 records of 2 ms each, after a call with updates of r1 and r4.
func TestFairShare(t *testing.T) {
	t.Parallel()
	for own, want := range map[int]int{0: 200, 32: 200, 64: 0, 128: 0} {
		d := withBacklog(400)
		batch := slices.Repeat([]app.Record{{Origin: 4, Client: [32]byte{1}}}, 128)
		for i := range own {
			batch[i].Origin = 1
		}
		d.records.noteSpeed(batch, 250*time.Millisecond)
		if got, inTime := d.FairShare(time.Second), d.FairShare(2*time.Second); got != want || inTime != 0 {
			t.Errorf("with %d of 128 updates, the share is %d, want %d; %d if the backlog is short", own, got, want, inTime)
		}
	}
}

// A few updates through r2 must not cost r1 a third of its share beside the flooding r4.
func TestFairShareBesideALightOrigin(t *testing.T) {
	t.Parallel()
	d := withBacklog(400)
	d.records.usage = usage{0: 128, 1: 32, 2: 1, 4: 95}
	d.records.speed.note(100, 200*time.Millisecond)
	if got := d.FairShare(time.Second); got != 196 {
		t.Errorf("the share is %d, want 196", got)
	}
}

// The calls are from a replica whose CPU is saturated, and whose application needs 4 ms of it for each update.
func TestFixedTimeUnderLoad(t *testing.T) {
	t.Parallel()
	for want, calls := range map[time.Duration][][2]int{ // updates and milliseconds
		0:                      {{4, 17}, {77, 383}, {34, 206}, {88, 419}, {38, 240}, {109, 543}, {67, 328}},
		300 * time.Millisecond: {{4, 17}, {52, 543}, {39, 480}, {49, 532}, {40, 474}, {56, 561}, {33, 451}},
	} {
		var s speed
		for _, call := range calls {
			s.note(call[0], time.Duration(call[1])*time.Millisecond)
		}
		if (s.perCall - want).Abs() > 20*time.Millisecond {
			t.Errorf("a call takes %v besides its updates, want %v", s.perCall, want)
		}
	}
}
