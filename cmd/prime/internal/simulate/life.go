package simulate

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/internal/sim/soak"
	"github.com/primebft/prime/internal/sys/figures"
)

// lifeFlags let prime sim live lives instead of worlds.
type lifeFlags struct {
	Life      bool          `help:"Run soak simulations: slow and full disks, long quorum loss, suspended machines, clock steps and restarts."`
	Long      time.Duration `placeholder:"TIME" help:"With --life or --bound: simulated duration. By default, --life runs until every bounded resource has been reused a thousand times."`
	Delivered bool          `help:"With --life: use the default limits and timers instead of small ones, for 24 hours or --long."`
}

// lifeSum is what prime sim --life --json ends with.
type lifeSum struct {
	Lives      int        `json:"lives"`
	Violations violations `json:"violations"`
	VirtualS   float64    `json:"virtual_s"`   // time of the lives, together
	Ordinals   uint64     `json:"ordinals"`    //
	Updates    int        `json:"updates"`     // held to their bound
	Starts     int        `json:"starts"`      // of replicas that had run before
	Images     int        `json:"images"`      // of these, from an image of the core
	Views      uint64     `json:"views"`       // leaders that were replaced
	Allowed    uint64     `json:"allowed"`     // of these, what the troubles explain at most
	Turns      int        `json:"turns"`       // that the limit with the fewest had, in the life with the fewest
	LogBytes   int64      `json:"log_bytes"`   // of the largest log
	Slowest    float64    `json:"slowest_ms"`  // update, by what it was allowed,
	SlowestMay float64    `json:"slowest_may"` // which is this
	judgedShare
	defaultShare
}

// add takes one more life into account.
func (s *lifeSum) add(r *soak.Report) {
	s.Lives++
	s.countDefault(r.Default, 1)
	s.count(r.Judged, r.Accepted)
	s.VirtualS += r.Lasted.Seconds()
	s.Ordinals, s.Updates = s.Ordinals+r.Ordinals, s.Updates+r.Updates
	s.Starts, s.Images = s.Starts+r.Starts, s.Images+r.Images
	s.Views, s.Allowed, s.LogBytes = s.Views+r.Views, s.Allowed+r.Allowed, max(s.LogBytes, r.LogBytes)
	if turns := min(r.Checkpoints, r.Shortened, r.Sessions, r.History); s.Lives == 1 || turns < s.Turns {
		s.Turns = turns
	}
	took, may := figures.Milliseconds(r.Slowest), figures.Milliseconds(r.Bound)
	if s.SlowestMay == 0 || took*s.SlowestMay > s.Slowest*may {
		s.Slowest, s.SlowestMay = took, may
	}
}

// live lives the lives of some seeds.
func (c *Command) live(on *commandline.Invocation, first, last uint64) error {
	if c.Disks || len(c.Attack) > 0 || c.WAN != "" || c.RealSignatures {
		return commandline.UsageError(errors.New(
			"--life chooses its own disks, attacks and links; omit --disks, --attack, --wan and --real-signatures"))
	}
	if c.Long < 0 {
		return commandline.UsageError(errors.New("--long: must be a positive duration, such as 1h"))
	}
	sum := lifeSum{Violations: violations{}}
	c.eachSeed(on.Context, first, last, func(seed uint64) func() {
		o := soak.Options{Seed: seed, Rules: c.Rules, Long: c.Long, Delivered: c.Delivered, Timeout: c.SeedTimeout}
		o.Trace = c.trace(on)
		r := soak.Run(o)
		return func() {
			sum.add(&r)
			sum.Violations.add(on.Err, "soak", r.Cluster, r.Violation, o.Replay())
		}
	})
	return c.conclude(on, &sum, sum.print, sum.Violations, sum.Lives, "soak simulations")
}

func (s *lifeSum) print(w io.Writer) {
	together := time.Duration(s.VirtualS * 1e9).Round(time.Second)
	fmt.Fprintf(w, "%d soak simulations, %v in total, %d violations\n", s.Lives, together, len(s.Violations))
	s.printDefault(w, s.Lives)
	fmt.Fprintf(w, "every limit was cycled at least %d times; the largest WAL had %d bytes\n", s.Turns, s.LogBytes)
	fmt.Fprintf(w, "%d ordinals; %d updates checked against the latency bound; the closest took %.0f of %.0f ms\n",
		s.Ordinals, s.Updates, s.Slowest, s.SlowestMay)
	fmt.Fprintln(w, s.line())
	fmt.Fprintf(w, "%d starts, %d of them from a protocol snapshot; %d leaders replaced, %d explained by "+
		"injected faults\n",
		s.Starts, s.Images, s.Views, s.Allowed)
}
