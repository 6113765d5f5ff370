package simulate

import (
	"time"

	"github.com/primebft/prime/internal/sim/check"
	"github.com/primebft/prime/internal/sim/world"
)

// watchdogGrace is how long a run may exceed its timeout before it counts as hung. The simulator checks the timeout
// only between steps.
const watchdogGrace = 30 * time.Second

// runWatched is world.Run, but also reports a step that never returns.
func runWatched(o world.Options) world.Report {
	if o.Timeout <= 0 {
		return world.Run(o)
	}
	return untilHung(o.Seed, time.After(o.Timeout+watchdogGrace), func() world.Report { return world.Run(o) })
}

// untilHung returns the report of run, or a violation if hung fires first. A goroutine cannot be stopped, so a hung
// run continues until the command exits.
func untilHung(seed uint64, hung <-chan time.Time, run func() world.Report) world.Report {
	done := make(chan world.Report, 1)
	go func() { done <- run() }()
	select {
	case r := <-done:
		return r
	case <-hung:
		return world.Report{Seed: seed, World: "hung", Violation: &check.Violation{Seed: seed,
			What: "a step does not return within --seed-timeout; the end of the trace shows its input"}}
	}
}
