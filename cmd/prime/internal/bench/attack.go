package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/prime/internal/load"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/bench"
	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/lab/scenario"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/attack"
	"github.com/primebft/prime/internal/sys/figures"
)

// attackFlag is an attack that a benchmark compares with none.
type attackFlag struct {
	Attack []string `sep:"none" placeholder:"WHO WHAT" help:"Alternate runs with and without an attack. Name each attacker and its attacks, for example \"leader delay+reconciliation; r2 reconciliation\"."`
}

// attackWarmUp is before the measurement of each leg over emulated links, as in the simulator: an attacker feels its way.
const attackWarmUp = 5 * time.Second

// corrupted are the replicas that misbehave, and how: their part of the group, by id.
type corrupted struct {
	ids  []int
	does map[int]string
}

// corrupted reads the attack.
func (f *attackFlag) corrupted(sizes group.Group) (corrupted, error) {
	rules := scenario.Rules{Replicas: sizes.N(),
		Attack: func(what string) error { _, err := attack.Parse(what); return err }}
	x := corrupted{does: map[int]string{}}
	begin := scenario.Moment{Replicas: sizes.N(), Leader: int(sizes.Leader(1)), Well: func(int) bool { return true }}
	for _, text := range f.Attack {
		events, err := scenario.ParseAttacks("--attack", text, rules)
		if err != nil {
			return x, err
		}
		for i := range events {
			for _, id := range events[i].Who.Resolve(begin) {
				if x.does[id] != "" {
					return x, commandline.UsageError(fmt.Errorf("--attack: r%d is named twice; combine its attacks with +", id))
				}
				x.ids, x.does[id] = append(x.ids, id), events[i].What
			}
		}
	}
	slices.Sort(x.ids)
	if len(x.ids) == sizes.N() {
		return x, commandline.UsageError(errors.New(
			"--attack: at least one replica has to be correct, so that the order can be checked"))
	}
	return x, nil
}

// underAttack measures without the attack and with it in alternation, each time in a cluster of its own: nobody knows what a
// replica that was compromised has signed, so none is used again.
func (c *Command) underAttack(on *commandline.Invocation) error {
	sizes, err := c.Group()
	if err != nil {
		return err
	}
	if err := c.Check(sizes.N(), config.DefaultLimits(), benchDuration); err != nil {
		return err
	}
	x, err := c.corrupted(sizes)
	if err != nil {
		return err
	}
	r := bench.AttackReport{Attack: c.Attack, Attacked: x.ids}
	var faults []error
	for round := range c.Rounds {
		for _, leg := range []struct {
			what string
			corrupted
			into *[]*bench.Report
		}{{"no attack", corrupted{}, &r.Without}, {"the attack", x, &r.With}} {
			fmt.Fprintf(on.Err, "round %d of %d: %s, for %s\n", round+1, c.Rounds, leg.what, c.Duration)
			report, why, err := c.attackLeg(on, sizes, leg.corrupted)
			if err != nil {
				return err
			}
			*leg.into = append(*leg.into, report)
			faults = append(faults, load.Verdict(report, why))
		}
	}
	r.Compare()
	if c.JSON {
		faults = append(faults, on.PrintLine(r))
	} else {
		printAttack(on.Out, &r)
	}
	return errors.Join(faults...)
}

// attackLeg measures one cluster, of which some replicas are compromised before the load begins.
func (c *Command) attackLeg(on *commandline.Invocation, sizes group.Group, x corrupted) (*bench.Report, string, error) {
	own := *c
	if c.Profile != "" && len(x.ids) == 0 { // so that the run with the attack does not overwrite these profiles
		own.Profile = filepath.Join(c.Profile, "no-attack")
	}
	if err := own.createProfileDir(); err != nil {
		return nil, "", err
	}
	pulls := newPulls()
	stage, err := load.NewStage(on, "", sizes, &c.Flags, func(o *procs.Options) {
		own.equip(o)
		args := o.RunArgs
		o.RunArgs = func(id int) []string { return append([]string{"--puppet"}, args(id)...) }
		o.Heard = pulls.heard
	})
	if err != nil {
		return nil, "", err
	}
	defer stage.Close()
	ctx, cancel := stage.Guard(on.Context, nil)
	defer cancel()
	clients := bench.Clients{Count: c.Clients, Through: bench.ThroughFor(stage.Cluster.Config.Auth), Retry: benchRetry}
	session, err := bench.Open(ctx, stage.Cluster, clients, stage.Detector)
	if err != nil {
		return nil, "", commandline.Cause(ctx, err)
	}
	defer session.Close()
	for _, id := range x.ids {
		if err := pulls.pull(ctx, stage.Cluster.Replica(id), scenario.AttackArguments(x.ids, x.does[id])); err != nil {
			return nil, "", commandline.Cause(ctx, err)
		}
	}
	load := c.Load(sizes.N())
	if load.WarmUp = benchWarmUp; c.WAN != "" {
		load.WarmUp = attackWarmUp
	}
	leg, err := session.Run(ctx, load)
	if err != nil {
		return nil, "", commandline.Cause(ctx, err)
	}
	warn(on, leg)
	for _, id := range x.ids { // what it has delivered proves nothing
		session.Exclude(id)
	}
	outcome, err := session.Settle(ctx)
	if err != nil {
		return nil, "", commandline.Cause(ctx, err)
	}
	report := c.Report(stage.Cluster)
	report.Storage = c.Storage
	report.Fill(leg)
	report.Settle(outcome)
	return &report, outcome.Why, nil
}

// pulls are commands to replicas to misbehave.
type pulls struct{ answers chan scenario.Note }

func newPulls() *pulls { return &pulls{make(chan scenario.Note, 1)} }

// heard takes what a replica notes. Only answers to commands are of interest here, and there is one command at a time.
func (p *pulls) heard(_ int, line []byte) {
	if n, err := scenario.ParseNote(line); err == nil && n.Kind == scenario.Done {
		p.answers <- n
	}
}

// pull makes a replica misbehave, and returns when it does.
func (p *pulls) pull(ctx context.Context, r *procs.Replica, arguments string) error {
	if err := r.Tell(scenario.Command{Verb: scenario.Attack, Rest: arguments}.String()); err != nil {
		return err
	}
	select {
	case n := <-p.answers:
		if n.Problem != "" {
			return fmt.Errorf("r%d: %s", r.ID, n.Problem)
		}
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// printAttack shows people what an attack cost.
func printAttack(w io.Writer, r *bench.AttackReport) {
	first := r.Without[0]
	fmt.Fprintf(w, "%d replicas (f=%d, k=%d), updates of %d bytes, %s; attack: %s\n", first.Replicas, first.F, first.K, first.PayloadBytes,
		load.LoadText(first), strings.Join(r.Attack, "; "))
	fmt.Fprintln(w, "  round  attack  updates/s  mean ms   p99 ms  bytes/update  repair mean/most  stalled  view changes")
	for i := range r.Without {
		for _, leg := range []*bench.Report{r.Without[i], r.With[i]} {
			is := "no"
			if leg == r.With[i] {
				is = "yes"
			}
			mean, most := leg.Repair()
			fmt.Fprintf(w, "  %5d  %6s  %9s  %7.1f  %7.1f  %12s  %16s  %5.1f %%  %12d\n", i+1, is,
				figures.Thousands(leg.ThroughputPerSUnstalled),
				leg.LatencyMS.Mean, leg.LatencyMS.P99, figures.Thousands(leg.BytesSentPerUpdate),
				fmt.Sprintf("%.0f/%.0f", mean, most),
				100*leg.HostStallShare, leg.ViewChanges)
		}
	}
	fmt.Fprintf(w, "  %s updates/s without, %s under attack: %.1f %% remain (medians, excluding stalls)\n",
		figures.Thousands(r.WithoutPerS), figures.Thousands(r.WithPerS), 100*r.Ratio)
}
