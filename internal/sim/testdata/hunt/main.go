// Command hunt runs simulated worlds from one seed to another and stops at the first violation, which it prints; with -all it
// goes on. Exit codes: 0 none was found, 1 one was found. The test of the planted bugs builds it with a bug in it.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"time"

	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/sim/latency"
	"github.com/primebft/prime/sim"
)

func main() {
	from := flag.Uint64("from", 1, "first seed")
	to := flag.Uint64("to", 500, "last seed")
	timeout := flag.Duration("timeout", time.Minute, "how long one world may take")
	all := flag.Bool("all", false, "go on after a violation")
	trace := flag.Bool("trace", false, "print what happens")
	attack := flag.String("attack", "", "what attackers do, instead of what seeds draw")
	disks := flag.Bool("disks", false, "replicas are durable, and fall and start again")
	mixed := flag.Bool("mixed", false, "every replica has local settings of its own")
	generated := flag.Bool("generated", false, "Byzantine replicas are generated adversaries")
	upgrade := upgradeFlag()
	life := flag.Bool("life", false, "lives of years instead of worlds of seconds; with -epochs, clusters that last")
	epochs := flag.Bool("epochs", false, "clusters that change instead of worlds")
	resets := flag.Bool("resets", false, "the same, with replicas that remember nothing")
	rules := flag.Int("rules", 0, "of the worlds; 0: each runs under the newest, and under the last without offers")
	search := flag.Bool("search", false, "search for an attack that exceeds the latency bound")
	flag.Parse()
	if *search {
		searches(*from, *to)
		return
	}
	if *epochs || *resets || *life {
		others(sim.EpochsOptions{Timeout: *timeout, Resets: *resets, Long: *life, Mixed: *mixed}, *epochs, *from, *to,
			*trace, *all)
		return
	}
	o := sim.Options{Timeout: *timeout, Disks: *disks, Upgrade: *upgrade, Rules: *rules, Mixed: *mixed,
		Generated: *generated}
	plain(o, *from, *to, *attack, *trace, *all)
}

// searches runs searches until one exceeds the latency bound. Other violations do not count.
func searches(from, to uint64) {
	for seed := from; seed <= to; seed++ {
		o := latency.Options{Seed: seed}
		f, err := latency.Search(context.Background(), o, latency.DefaultSteps, func(latency.Finding) {})
		if err != nil {
			panic(err)
		}
		if f.Closest > 1 {
			fmt.Printf("seed %d (%s), after %d runs: %s\n%s\n", seed, f.Cluster, f.Runs, f.Violation, f.Worst.Replay())
			os.Exit(1)
		}
	}
}

// plain runs simulations until one has a violation.
func plain(o sim.Options, from, to uint64, attack string, trace, all bool) {
	var worlds, changed, views, bound, updates, restarts uint64
	var held, heldWorlds, changes, nested, peaceful, stalled, starved int
	found, most := false, 0.0
	ratios, where := [4]float64{}, [4]uint64{}
	var closest sim.Report
	for seed := from; seed <= to; seed++ {
		o.Seed = seed
		r := world(o, attack, trace)
		worlds, views, bound, updates = worlds+1, views+r.Views-1, bound+uint64(r.Rebound), updates+uint64(r.Updates)
		restarts += uint64(r.Restarts)
		if r.Views > 1 {
			changed++
		}
		if held += r.Held; r.Held > 0 {
			heldWorlds++
		}
		changes, stalled = max(changes, r.Changes), stalled+r.Stalled
		if r.Starved {
			starved++
		}
		if r.Nested {
			nested++
		}
		if r.Peaceful {
			peaceful++
		}
		for i, c := range r.Closest {
			if c > ratios[i] {
				ratios[i], where[i] = c, r.Seed
			}
		}
		if ratio := float64(r.Slowest) / float64(max(1, r.Bound)); ratio > most {
			most, closest = ratio, r
		}
		if r.Violation != nil {
			fmt.Printf("seed %d (%s) at %v: %s\n", seed, r.World, r.Violation.At, r.Violation.What)
			if found = true; !all {
				break
			}
		}
	}
	if all {
		fmt.Printf("%d worlds, %d with %d view changes, which bound %d ordinals; %d updates; %d restarts\n", worlds, changed, views, bound, updates, restarts)
		fmt.Printf("%d updates of %d worlds held to the bound, the closest in seed %d: %v of %v; %d view changes at most; %d worlds with nested ones, %d peaceful, %d starved; %d standstills\n",
			held, heldWorlds, closest.Seed, closest.Slowest, closest.Bound, changes, nested, peaceful, starved, stalled)
		fmt.Printf("closest under correct leaders %.3f (seed %d), under others %.3f (seed %d), across views %.3f (seed %d); changes %.3f (seed %d)\n",
			ratios[0], where[0], ratios[1], where[1], ratios[2], where[2], ratios[3], where[3])
	}
	if found {
		os.Exit(1)
	}
}

// upgradeFlag is what -upgrade says.
func upgradeFlag() *string {
	var how string
	flag.Func("upgrade", "with -disks, how each start is one of another program", func(name string) error {
		how = name
		return sim.CheckUpgrade(name)
	})
	return &how
}

// world runs a world with these attacks; empty: those that its seed draws.
func world(o sim.Options, attacks string, trace bool) sim.Report {
	if attacks != "" {
		o.Attacks = []string{attacks}
	}
	if trace {
		o.Trace = os.Stdout
	}
	r := sim.Run(o)
	if r.Violation == nil && o.Rules == 0 && o.Upgrade != sim.UpgradeRelease2 { // there all updates go the way of six
		o.Rules = feature.Offers.Since() - 1
		if earlier := sim.Run(o); earlier.Violation != nil {
			earlier.World += fmt.Sprintf(", rules %d", o.Rules)
			return earlier
		}
	}
	return r
}

// others runs other things than worlds.
func others(o sim.EpochsOptions, epochs bool, from, to uint64, trace, all bool) {
	if epochs || o.Resets {
		changes(o, from, to, trace, all)
	} else {
		lives(from, to, o.Timeout, trace)
	}
}

// lives runs lives until one has a violation. One takes as long as many worlds.
func lives(from, to uint64, timeout time.Duration, trace bool) {
	for seed := from; seed <= to; seed++ {
		o := sim.LifeOptions{Seed: seed, Timeout: 10 * timeout}
		if trace {
			o.Trace = os.Stdout
		}
		r := sim.Live(o)
		if r.Violation != nil {
			fmt.Printf("life %d (%s) at %v: %s\n", seed, r.Cluster, r.Violation.At, r.Violation.What)
			os.Exit(1)
		}
		fmt.Printf("%+v\n", r)
	}
}

// changes changes clusters until one has a violation.
func changes(o sim.EpochsOptions, from, to uint64, trace, all bool) {
	found := false
	for seed := from; seed <= to; seed++ {
		o.Seed = seed
		if trace {
			o.Trace = os.Stdout
		}
		r := sim.Epochs(o)
		if r.Violation != nil {
			fmt.Printf("seed %d (%s) at %v: %s\n", seed, r.Cluster, r.Violation.At, r.Violation.What)
			if found = true; !all {
				break
			}
		}
		if all {
			fmt.Printf("%+v\n", r)
		}
	}
	if found {
		os.Exit(1)
	}
}
