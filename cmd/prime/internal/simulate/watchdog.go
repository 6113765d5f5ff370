package simulate

import (
	"time"

	"github.com/primebft/prime/sim"
)

// watchdogGrace is how long a run may exceed its timeout before it counts as hung. The simulator checks the timeout
// only between steps.
const watchdogGrace = 30 * time.Second

// runWatched is sim.Run, but also reports a step that never returns.
func runWatched(o sim.Options) sim.Report {
	if o.Timeout <= 0 {
		return sim.Run(o)
	}
	return untilHung(o.Seed, time.After(o.Timeout+watchdogGrace), func() sim.Report { return sim.Run(o) })
}

// untilHung returns the report of run, or a violation if hung fires first. A goroutine cannot be stopped, so a hung
// run continues until the command exits.
func untilHung(seed uint64, hung <-chan time.Time, run func() sim.Report) sim.Report {
	done := make(chan sim.Report, 1)
	go func() { done <- run() }()
	select {
	case r := <-done:
		return r
	case <-hung:
		return sim.Report{Seed: seed, World: "hung", Violation: &sim.Violation{Seed: seed,
			What: "a step does not return within --seed-timeout; the end of the trace shows its input"}}
	}
}
