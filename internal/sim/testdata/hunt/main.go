// Command hunt simulates a range of seeds, prints the first violation, and then exits with 1. The tests of the planted
// bugs build it with a bug. Most flags are those of prime sim, which takes much longer to build.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/epochs"
	"github.com/primebft/prime/internal/sim/latency"
	"github.com/primebft/prime/internal/sim/soak"
	"github.com/primebft/prime/internal/sim/world"
	"github.com/primebft/prime/sim"
)

var (
	from         = flag.Uint64("from", 1, "first seed")
	to           = flag.Uint64("to", 500, "last seed")
	first        = flag.Uint64("first", 0, "try this seed before the others, because it has found the bug before")
	timeout      = flag.Duration("timeout", time.Minute, "real-time limit for one seed; ten times as much with -life")
	all          = flag.Bool("all", false, "continue after a violation")
	trace        = flag.Bool("trace", false, "print every event")
	attack       = flag.String("attack", "", "use this attack instead of random ones")
	disks        = flag.Bool("disks", false, "replicas are durable, and crash and restart")
	mixed        = flag.Bool("mixed", false, "every replica has local settings of its own")
	generated    = flag.Bool("generated", false, "Byzantine replicas are generated adversaries")
	upgrade      = flag.String("upgrade", "", "with -disks, how the software changes at each restart")
	life         = flag.Bool("life", false, "soak simulations; with -epochs, repeated rejuvenation")
	reconfigured = flag.Bool("epochs", false, "simulate reconfigurations")
	resets       = flag.Bool("resets", false, "simulate resets of ephemeral clusters")
	rules        = flag.Int("rules", 0, "protocol version; 0: the newest")
	other        = flag.Bool("other", false, "skip the seeds that have the default configuration")
	search       = flag.Bool("search", false, "search for an attack that exceeds the latency bound")
)

func main() {
	flag.Parse()
	if err := world.CheckUpgrade(*upgrade); err != nil {
		panic(err)
	}
	code := 0
	if *first != 0 && violates(*first) {
		code = 1
	}
	for seed := *from; seed <= *to && (code == 0 || *all); seed++ {
		if skipped := *other && driver.DefaultSeed(seed); !skipped && violates(seed) {
			code = 1
		}
	}
	os.Exit(code)
}

// violates simulates a seed, and prints its violation if it has one.
func violates(seed uint64) bool {
	cluster, v := simulate(seed)
	if v != nil {
		fmt.Printf("seed %d (%s) at %v: %s\n", seed, cluster, v.At, v.What)
	}
	return v != nil
}

func simulate(seed uint64) (cluster string, v *sim.Violation) {
	var w io.Writer
	if *trace {
		w = os.Stdout
	}
	switch {
	case *search:
		f, err := latency.Search(context.Background(), latency.Options{Seed: seed}, latency.DefaultSteps,
			func(latency.Finding) {})
		if err != nil {
			panic(err)
		}
		if f.Closest > 1 { // other violations do not count
			v = &sim.Violation{What: fmt.Sprintf("after %d runs, %s\n%s", f.Runs, f.Violation, f.Worst.Replay())}
		}
		return f.Cluster, v
	case *reconfigured || *resets:
		r := epochs.Run(epochs.Options{Seed: seed, Trace: w, Timeout: *timeout, Resets: *resets, Long: *life,
			Mixed: *mixed})
		return r.Cluster, (*sim.Violation)(r.Violation)
	case *life:
		r := soak.Run(soak.Options{Seed: seed, Trace: w, Timeout: 10 * *timeout})
		return r.Cluster, (*sim.Violation)(r.Violation)
	}
	o := sim.Options{Seed: seed, Trace: w, Timeout: *timeout, Disks: *disks, Upgrade: *upgrade, Rules: *rules,
		Mixed: *mixed, Generated: *generated}
	if *attack != "" {
		o.Attacks = []string{*attack}
	}
	r := sim.Run(o)
	return r.World, r.Violation
}
