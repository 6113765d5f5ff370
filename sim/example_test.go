package sim_test

import (
	"fmt"
	"strconv"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/sim"
)

// This example tests an application, a counter, under five seeds. Every correct replica gets its own counter, and the
// simulator checks that all of them return the same result for each update.
func Example() {
	newCounter := func(int) app.Application {
		total := 0
		return app.Func(func(r app.Record) []byte {
			if n, err := strconv.Atoi(string(r.Payload)); err == nil {
				total += n
			}
			return strconv.AppendInt(nil, int64(total), 10)
		})
	}
	digits := func(random uint64) []byte { return strconv.AppendUint(nil, random%10, 10) }
	for seed := uint64(1); seed <= 5; seed++ {
		report := sim.Run(sim.Options{Seed: seed, App: newCounter, Payload: digits})
		if report.Violation != nil {
			fmt.Println("seed", seed, "failed:", report.Violation.What)
			return
		}
	}
	fmt.Println("five runs, no violation")
	// Output: five runs, no violation
}

// An application whose results depend on the replica is not deterministic, and the simulator reports that.
func ExampleRun_nondeterministic() {
	newApp := func(replica int) app.Application {
		return app.Func(func(app.Record) []byte { return []byte(strconv.Itoa(replica)) })
	}
	report := sim.Run(sim.Options{Seed: 1, App: newApp})
	fmt.Println("violation:", report.Violation != nil)
	// Output: violation: true
}
