package simulate

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/internal/sim/epochs"
	"github.com/primebft/prime/internal/sys/figures"
)

// epochsFlag lets prime sim change clusters, and forget them.
type epochsFlag struct {
	Epochs bool `help:"Simulate reconfigurations and disk loss during faults. With --life: then rotate every replica's session key ten times."`
	Resets bool `help:"Like --epochs, with ephemeral replicas, power loss, key rotations and cluster resets."`
}

// epochsSum is what prime sim --epochs --json ends with.
type epochsSum struct {
	Clusters   int        `json:"clusters"`
	Violations violations `json:"violations"`
	VirtualS   float64    `json:"virtual_s"`  // time of the clusters, together
	Epochs     int        `json:"epochs"`     // that ended
	Ordinals   uint64     `json:"ordinals"`   //
	Updates    int        `json:"updates"`    // of clients, each executed once
	Starts     int        `json:"starts"`     // of replicas that had run before
	Followed   int        `json:"followed"`   // changes that replicas missed and heard of from others
	States     int        `json:"states"`     // that replicas got from others
	Joined     int        `json:"joined"`     // replicas that became members
	Removed    int        `json:"removed"`    // and that ceased to be
	Lost       int        `json:"lost"`       // disks of replicas
	Restored   int        `json:"restored"`   // disks that were put back from older copies
	Ephemeral  int        `json:"ephemeral"`  // reconfigurations that ephemeral replicas followed
	Renewed    int        `json:"renewed"`    // replicas that got a new key
	Cleaned    int        `json:"cleaned"`    // … because they were compromised
	Leaders    int        `json:"leaders"`    // … and led the cluster
	Together   int        `json:"together"`   // … while another one needed a new key, too
	Strained   int        `json:"strained"`   // … while f replicas lied, and k were away
	Held       int        `json:"held"`       // updates that were held to the bound after storms and renewals
	Reads      int        `json:"reads"`      // at followers, each judged
	Jumps      int        `json:"jumps"`      // of followers to checkpoints
	Anew       int        `json:"anew"`       // times that followers began anew
	ClosestMS  float64    `json:"closest_ms"` // that the one took which came closest to it
	BoundMS    float64    `json:"bound_ms"`   // the bound of that one
	SlowestMS  float64    `json:"slowest_ms"` // from the end of a storm until every member was where it should be
	judgedShare
	defaultShare
}

// add takes one more cluster into account.
func (s *epochsSum) add(r *epochs.Report) {
	s.Clusters++
	s.countDefault(r.Default, 1)
	s.count(r.Held, r.Accepted)
	s.VirtualS += r.Lasted.Seconds()
	s.Epochs, s.Ordinals, s.Updates = s.Epochs+r.Epochs, s.Ordinals+r.Ordinals, s.Updates+r.Updates
	s.Starts, s.Followed, s.States = s.Starts+r.Starts, s.Followed+r.Followed, s.States+r.States
	s.Joined, s.Removed = s.Joined+r.Joined, s.Removed+r.Removed
	s.Lost, s.Restored, s.Ephemeral = s.Lost+r.Lost, s.Restored+r.Restored, s.Ephemeral+r.Ephemeral
	s.Renewed, s.Cleaned = s.Renewed+r.Renewed, s.Cleaned+r.Cleaned
	s.Leaders, s.Together, s.Strained = s.Leaders+r.Leaders, s.Together+r.Together, s.Strained+r.Strained
	s.Held, s.Reads, s.Jumps, s.Anew = s.Held+r.Held, s.Reads+r.Reads, s.Jumps+r.Jumps, s.Anew+r.Resyncs
	if took, bound := figures.Milliseconds(r.Took), figures.Milliseconds(r.Bound); took*s.BoundMS >= s.ClosestMS*bound &&
		bound > 0 {
		s.ClosestMS, s.BoundMS = took, bound
	}
	s.SlowestMS = max(s.SlowestMS, figures.Milliseconds(r.Slowest))
}

// changeClusters changes the clusters of some seeds.
func (c *Command) changeClusters(on *commandline.Invocation, first, last uint64) error {
	if c.Life && c.Resets || c.Disks || len(c.Attack) > 0 || c.WAN != "" || c.RealSignatures || c.Rules != 0 {
		return commandline.UsageError(errors.New("--epochs and --resets choose their own rules, disks, attacks and links; " +
			"omit --rules, --disks, --attack, --wan and --real-signatures; --life cannot be combined with --resets"))
	}
	sum := epochsSum{Violations: violations{}}
	c.eachSeed(on.Context, first, last, func(seed uint64) func() {
		o := epochs.Options{Seed: seed, Timeout: c.SeedTimeout, Resets: c.Resets, Long: c.Life, Mixed: c.Mixed}
		o.Trace = c.trace(on)
		r := epochs.Run(o)
		return func() {
			sum.add(&r)
			sum.Violations.add(on.Err, "cluster", r.Cluster, r.Violation, o.Replay())
		}
	})
	return c.conclude(on, &sum, func(w io.Writer) { sum.print(w, c.Resets) }, sum.Violations, sum.Clusters, "clusters")
}

func (s *epochsSum) print(w io.Writer, resets bool) {
	fmt.Fprintf(w, "%d clusters, %v in total, %d violations\n", s.Clusters,
		time.Duration(s.VirtualS*1e9).Round(time.Second), len(s.Violations))
	s.printDefault(w, s.Clusters)
	fmt.Fprintf(w, "%d epochs ended; %d ordinals with %d updates; %d replicas joined, %d were removed\n",
		s.Epochs, s.Ordinals, s.Updates, s.Joined, s.Removed)
	if resets {
		fmt.Fprintf(w, "%d epochs began with a key rotation, and %d with a reset\n", s.Renewed, s.Epochs-s.Renewed)
	} else {
		fmt.Fprintf(w, "%d disks were lost, %d others restored from older copies; %d replicas got new keys: "+
			"%d after a compromise, %d as leader, %d concurrently, %d while f others were Byzantine and k were down\n",
			s.Lost, s.Restored, s.Renewed, s.Cleaned, s.Leaders, s.Together, s.Strained)
		fmt.Fprintf(w, "%d updates after faults and key rotations checked against the latency bound; "+
			"the closest took %.1f of %.1f ms\n", s.Held, s.ClosestMS, s.BoundMS)
	}
	fmt.Fprintln(w, s.line())
	if s.Ephemeral > 0 {
		fmt.Fprintf(w, "ephemeral replicas followed %d reconfigurations\n", s.Ephemeral)
	}
	fmt.Fprintf(w, "%d reads at followers, which installed %d checkpoints and started over %d times\n",
		s.Reads, s.Jumps, s.Anew)
	fmt.Fprintf(w, "%d starts; %d changes followed, %d states transferred; all members had joined after %.0f ms\n",
		s.Starts, s.Followed, s.States, s.SlowestMS)
}
