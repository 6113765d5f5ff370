// Package scenario is prime lab: it does to a cluster of this machine what a script says, and reports what followed.
package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/term"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/prime/internal/load"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/bench"
	"github.com/primebft/prime/internal/lab/chart"
	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/lab/scenario"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/attack"
	"github.com/primebft/prime/internal/sys/textfile"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Command is prime lab.
type Command struct {
	load.Flags
	Dir        string               `placeholder:"DIR" help:"Create the cluster in this directory and keep it. Default: a temporary directory."`
	Event      []string             `sep:"none" placeholder:"EVENT" help:"An event, such as \"at 5s kill leader\". Repeatable; separate several events with semicolons."`
	Script     string               `placeholder:"FILE" help:"Read events from a file, one per line. # starts a comment."`
	Plot       string               `placeholder:"FILE" help:"Plot latency, throughput and leader turnaround time to this .svg or .png file."`
	Storage    string               `enum:"auto,ephemeral,durable" default:"auto" help:"durable, ephemeral or auto. With auto, correct replicas are durable if the script restarts one or slows a disk."`
	History    int                  `placeholder:"N" help:"Number of executed ordinals that replicas keep for catch-up. Default: 32,768."`
	Checkpoint int                  `placeholder:"N" help:"Number of ordinals between checkpoints. Default: 2,000, or 64 MiB of updates."`
	App        string               `enum:"echo,digest,store" default:"echo" help:"Application: echo or digest (almost no state), or store (--state bytes)."`
	State      commandline.ByteSize `placeholder:"SIZE" help:"With --app store: size of the state. Default: 64MiB."`
	Trials     int                  `default:"1" placeholder:"N" help:"Run the script N times, each in a fresh cluster, and report medians."`
	Topology   string               `placeholder:"FILE" help:"Connect the replicas through a local overlay network, given as a plan or a topology.toml."`
	Map        string               `placeholder:"FILE" help:"With --topology: draw the traffic and reported faults of each link to this .svg or .png file."`
	Virtual    bool                 `help:"With --topology and --rate: also simulate the script in virtual time, and print both results."`

	network *network // nil: replicas speak directly
}

// Help is shown below the flags.
func (*Command) Help() string {
	return `Starts each replica as a separate process on this machine, puts load on the cluster, injects the events, and
prints a report. The event verbs are ` + scenario.Verbs + `.
A target is r1, leader, follower or all; with --topology, n1 is a node. Exits with 1 if running, correct replicas
disagree or have lost an acknowledged update, or if an event was not carried out. See docs/internals/lab.md.

Example:
  prime lab --event "at 5s attack leader delay; at 10s kill leader" --plot lab.svg
  prime lab --wan us-wide --rate 100 --script examples/lab/attack.txt --duration 40s --json
  prime lab --event "at 3s kill leader" --duration 6s --trials 20
  prime lab --topology examples/overlay/four-sites.toml --f 1 --k 4 --event "at 5s attack n3 black-hole"`
}

// defaultDuration is how long the load runs unless it is told.
const defaultDuration = 20 * time.Second

// Limits of what can be asked of the lab.
const (
	maxDuration = 2 * time.Hour // every update is remembered
	maxTrials   = 1000
)

// Run does all trials.
func (c *Command) Run(on *commandline.Invocation) error {
	sizes, events, err := c.read()
	if err != nil {
		return err
	}
	var inVirtual *scenario.SteadyReport
	if c.Virtual {
		if inVirtual, err = c.virtual(sizes, events); err != nil {
			return err
		}
	}
	var runs []*scenario.Report
	var failures []error
	for trial := range c.Trials {
		if c.Trials > 1 {
			fmt.Fprintf(on.Err, "trial %d of %d\n", trial+1, c.Trials)
		}
		report, why, err := c.once(on, sizes, events)
		if err != nil {
			return err
		}
		report.Virtual = inVirtual
		runs = append(runs, report)
		failures = append(failures, load.Verdict(&report.Report, why), eventVerdict(report))
	}
	var shown any = runs[0]
	if c.Trials > 1 {
		shown = scenario.Summarise(runs)
	}
	if c.JSON {
		err = on.PrintLine(shown)
	} else if c.Trials > 1 {
		printTrials(on.Out, scenario.Summarise(runs))
	} else {
		printReport(on.Out, runs[0])
	}
	return errors.Join(append(failures, err)...)
}

// read judges the flags and reads the script.
func (c *Command) read() (group.Group, []scenario.Event, error) {
	if err := c.overNetwork(); err != nil {
		return group.Group{}, nil, err
	}
	sizes, err := c.Group()
	if err != nil {
		return sizes, nil, err
	}
	if c.network != nil && sizes.N() != c.network.replicas() {
		return sizes, nil, commandline.UsageError(fmt.Errorf("--topology: its sites have %d replicas, but f=%d, k=%d need %d",
			c.network.replicas(), sizes.F(), sizes.K(), sizes.N()))
	}
	if err := c.Check(sizes.N(), config.DefaultLimits(), defaultDuration); err != nil {
		return sizes, nil, err
	}
	if err := c.limits(); err != nil {
		return sizes, nil, err
	}
	for flag, file := range map[string]string{"--plot": c.Plot, "--map": c.Map} {
		if _, err := chart.Format(file); file != "" && err != nil {
			return sizes, nil, commandline.UsageError(fmt.Errorf("%s: %w", flag, err))
		}
	}
	events, err := c.events(sizes)
	return sizes, events, err
}

// overNetwork reads the overlay network, if there is to be one.
func (c *Command) overNetwork() (err error) {
	switch {
	case c.Topology == "" && c.Map != "":
		return commandline.UsageError(errors.New("--map: requires --topology"))
	case c.Virtual && (c.Topology == "" || c.Rate == 0):
		return commandline.UsageError(errors.New("--virtual: requires --topology and --rate"))
	case c.Topology == "":
		return nil
	case c.WAN != "":
		return commandline.UsageError(errors.New("--wan: the topology already defines the latencies; omit --wan"))
	}
	if c.network, err = readNetwork(c.Topology); err == nil && c.F == nil && c.K == nil && c.Replicas == 0 {
		c.Replicas = c.network.replicas()
	}
	return err
}

// limits judges the flags that are the lab's own.
func (c *Command) limits() error {
	window := config.DefaultLimits().OrdinalWindow
	switch {
	case c.Duration > maxDuration:
		return commandline.UsageError(fmt.Errorf("--duration %s: must be at most %s", c.Duration, maxDuration))
	case c.Trials < 1 || c.Trials > maxTrials:
		return commandline.UsageError(fmt.Errorf("--trials %d: must be from 1 to %d", c.Trials, maxTrials))
	case c.History < 0 || c.History > 0 && c.History < window:
		return commandline.UsageError(fmt.Errorf("--history %d: must be at least %d", c.History, window))
	case c.Checkpoint < 0 || c.Checkpoint > 0 && c.Checkpoint < window:
		return commandline.UsageError(fmt.Errorf("--checkpoint %d: must be at least %d", c.Checkpoint, window))
	case c.State > 0 && c.App != "store":
		return commandline.UsageError(errors.New("--state: requires --app store"))
	case c.Trials > 1 && c.Dir != "":
		return commandline.UsageError(errors.New("--dir: each trial uses a fresh cluster; omit --dir or --trials"))
	}
	return nil
}

// events reads the script.
func (c *Command) events(sizes group.Group) ([]scenario.Event, error) {
	rules := scenario.Rules{Replicas: sizes.N(), Duration: c.Duration,
		Attack:   func(what string) error { _, err := attack.Parse(what); return err },
		Settings: func(words string) error { _, err := scenario.ParseSettings(words); return err },
	}
	if c.network != nil {
		rules.Network = c.network.names()
	}
	var events []scenario.Event
	var faults []error
	read := func(name, text string, lines bool) {
		list, err := scenario.Parse(name, text, lines, rules)
		events, faults = append(events, list...), append(faults, err)
	}
	if c.Script != "" {
		text, err := vfs.ReadFile(c.Script)
		if err != nil {
			return nil, commandline.UsageError(fmt.Errorf("--script: %w", err))
		}
		script, bad := textfile.Words(text)
		if bad != nil {
			return nil, commandline.UsageError(fmt.Errorf("%s: %w", c.Script, bad))
		}
		read(c.Script, script, true)
	}
	for _, text := range c.Event {
		read("--event", text, false)
	}
	scenario.Sort(events)
	return events, errors.Join(faults...)
}

// once runs the script in a cluster of its own.
func (c *Command) once(on *commandline.Invocation, sizes group.Group,
	events []scenario.Event) (*scenario.Report, string, error) {
	if !c.JSON {
		fmt.Fprintf(on.Err, "starting %d replicas\n", sizes.N())
	}
	x := newTrial(sizes, events)
	if x.storage = storageFor(events); c.Storage != "auto" {
		x.storage = storage{all: config.StorageMode(c.Storage)}
	}
	if c.History > 0 {
		x.history = c.History
	}
	x.checkpoint = c.Checkpoint
	x.app = config.App{Kind: c.App, StoreBytes: config.LAN().App.StoreBytes}
	if c.State > 0 {
		x.app.StoreBytes = int(c.State)
	}
	x.network = c.network
	defer x.network.stop()
	stage, err := load.NewStage(on, c.Dir, sizes, &c.Flags, func(o *procs.Options) {
		if x.network != nil {
			x.network.equip(on.Context, o)
		}
		x.equip(o)
	})
	if err != nil {
		return nil, "", err
	}
	defer stage.Close()
	if x.network != nil {
		stage.Others = x.network.nodes.Replicas
	}
	ctx, cancel := stage.Guard(on.Context, x.isAttacked)
	defer cancel()
	session, err := bench.Open(ctx, stage.Cluster, bench.Clients{Count: c.Clients, Through: bench.Port}, stage.Detector)
	if err != nil {
		return nil, "", commandline.Cause(ctx, err)
	}
	defer session.Close()
	x.begin(ctx, stage.Cluster, session)
	defer x.end()
	report, why, err := c.show(ctx, on, x)
	if err != nil {
		return nil, "", commandline.Cause(ctx, err)
	}
	if c.Map != "" {
		if err := drawNetwork(report.Network, c.Map); err != nil {
			return nil, "", err
		}
	}
	if c.Plot != "" {
		if err := draw(x, c.title(stage.Cluster.Config), report, c.Plot); err != nil {
			return nil, "", err
		}
	}
	return report, why, nil
}

// show runs load and script, with the picture or a few lines of text, and judges.
func (c *Command) show(ctx context.Context, on *commandline.Invocation, x *trial) (*scenario.Report, string, error) {
	out, isFile := on.Out.(*os.File)
	live := isFile && !c.JSON && c.Trials == 1 && term.IsTerminal(int(out.Fd()))
	x.say = func(format string, args ...any) {
		if !live {
			fmt.Fprintf(on.Err, format+"\n", args...)
		}
	}
	report := &scenario.Report{Report: c.Report(x.cluster), Script: []string{}}
	report.Storage = x.storage.String()
	for _, e := range x.events {
		report.Script = append(report.Script, fmt.Sprintf("at %s %s", e.At, e.Text))
	}
	x.say("%d replicas are running; load for %s, and %d events", report.Replicas, c.Duration, len(x.events))
	wanted := c.Load(report.Replicas)
	wanted.WarmUp = warmUp
	switch {
	case c.network != nil:
		wanted.WarmUp = warmUpNetwork
	case c.WAN != "":
		wanted.WarmUp = warmUpWAN
	}
	wanted.Began, wanted.Acknowledged = x.began, x.acknowledged
	showing, stop := context.WithCancel(ctx)
	defer stop()
	picturing := make(chan struct{})
	go func() {
		defer close(picturing)
		if live {
			p := &load.Picture{Out: out, Title: c.title(x.cluster.Config), Duration: c.Duration,
				Begin:   time.Now().Add(wanted.WarmUp),
				Session: x.session, Fate: x.fate, Leading: x.leading, Below: x.latest}
			p.Run(showing)
		}
	}()
	scripting := make(chan struct{})
	go func() {
		defer close(scripting)
		x.play(showing)
	}()
	leg, err := x.session.Run(ctx, wanted)
	stop()
	<-picturing
	<-scripting
	if err != nil {
		return nil, "", err
	}
	if x.network != nil {
		x.network.after = x.network.look(ctx)
		report.Network = x.network.report()
	}
	x.say("the load has ended; waiting until every running, correct replica has delivered everything")
	x.tidy()
	if len(x.session.Counted()) == 0 {
		return nil, "", errors.New("the script left no correct replica running, so the order cannot be checked")
	}
	outcome, err := x.session.Settle(ctx)
	if err != nil {
		return nil, "", err
	}
	report.Report.Fill(leg)
	report.Settle(outcome)
	return report, outcome.Why, x.report(ctx, report)
}

func (c *Command) title(cl config.Cluster) string {
	title := fmt.Sprintf("Prime: %d replicas (f=%d, k=%d), %d clients, updates of %d bytes", len(cl.Replicas), cl.F, cl.K, c.Clients, c.Payload)
	if c.WAN != "" {
		title += ", links like " + c.WAN
	}
	return title
}

// Before the measurement: leaders have to be known to each other, and clients connected.
const (
	warmUp        = time.Second
	warmUpWAN     = 3 * time.Second
	warmUpNetwork = 5 * time.Second
)

// others are the ids of 1..n that are not in a list.
func others(n int, ids []int) []int {
	var rest []int
	for id := 1; id <= n; id++ {
		if !slices.Contains(ids, id) {
			rest = append(rest, id)
		}
	}
	return rest
}

// eventVerdict is the error of a run that has not tested what its script describes.
func eventVerdict(r *scenario.Report) error {
	for _, e := range r.Events {
		if e.Problem != "" {
			return fmt.Errorf("the event %q was not carried out: %s; correct the script, or repeat the run", e.What, e.Problem)
		}
	}
	return nil
}
