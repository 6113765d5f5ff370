package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"text/tabwriter"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/ops/rejuvenate"
	"github.com/primebft/prime/internal/running"
	"github.com/primebft/prime/internal/sys/logqueue"
)

// rejuvenateCmd is prime rejuvenate.
type rejuvenateCmd struct {
	Dir     string        `required:"" placeholder:"DIR" help:"Cluster directory, or a copy of cluster.toml."`
	Command string        `placeholder:"TEXT" help:"Shell command that rejuvenates one replica. It receives PRIME_REPLICA (such as r3), PRIME_HOST, PRIME_CONFIG_DIR and, if the replica's directory is in --dir, PRIME_DIR."`
	Every   time.Duration `placeholder:"TIME" help:"Rejuvenate one replica per interval, indefinitely: 24h is one replica a day."`
	Once    bool          `help:"Rejuvenate each replica once, then exit."`
	Timeout time.Duration `default:"15m" help:"Time limit for the command, and again for each wait for replicas."`
	DryRun  bool          `help:"Only show the replicas' health and which is next. Exits with 1 if none can be taken down now."`
	JSON    bool          `name:"json" help:"Print one JSON object per event, or a single object with --dry-run."`
}

// Help is shown below the flags.
func (*rejuvenateCmd) Help() string {
	return `Runs your command for one replica at a time. To evict an intruder, the command must reimage the machine,
rebuild the data directory from trusted files, and succeed only when the replica is running there. Start from
examples/rejuvenation/clean-replica, and keep the identity keys in hardware devices. PRIME_CONFIG_DIR contains the
current cluster.toml and operators.toml.

A turn is complete once the replica has rejoined with a new session key and all others have entered that epoch. A
replica that stays behind is rejuvenated too. The next turn starts when all replicas are healthy. If any of this fails,
the schedule stops and reports the reason. After a restart, it resumes where it stopped. It does not listen on any port.

Examples:
  prime rejuvenate --dir demo --dry-run
  prime rejuvenate --dir demo --every 24h --timeout 45m --command ./clean-replica`
}

// Run cleans.
func (c *rejuvenateCmd) Run(on *commandline.Invocation) error {
	if err := c.check(); err != nil {
		return usageError(err)
	}
	if c.DryRun {
		return c.run(globalsOf(on))
	}
	return running.Unattended(on, func(on *commandline.Invocation, _ func() []prime.Trouble) error {
		events := logqueue.New(eventOutput{on.Out, on.Err, c.JSON}) // the events are the scheduler's log
		defer events.Close()
		g := globalsOf(on)
		g.out = events
		return c.run(g)
	})
}

// eventOutput keeps the queue's notice of dropped lines out of a stream of JSON objects.
type eventOutput struct {
	events, notices io.Writer
	json            bool
}

// Write implements io.Writer.
func (o eventOutput) Write(line []byte) (int, error) {
	if o.json && bytes.HasPrefix(line, []byte("time=")) {
		return o.notices.Write(line)
	}
	return o.events.Write(line)
}

func (c *rejuvenateCmd) run(g *globals) error {
	w, err := rejuvenate.LoadFleet(c.Dir)
	if err != nil {
		return err
	}
	w.Script = (&turnScript{command: c.Command, dir: w.Dir(), output: g.err, grace: commandGrace}).run
	w.Warn = func(text string) { fmt.Fprintln(g.err, "warning:", text) }
	if c.DryRun {
		return c.look(g, w)
	}
	if _, err := os.Stat(filepath.Join(w.Dir(), config.NodeFile)); err == nil {
		return usageError(fmt.Errorf("--dir: %s is a replica directory and would itself be rejuvenated; "+
			"specify the cluster directory, or a copy of %s elsewhere", w.Dir(), config.ClusterFile))
	}
	memory, err := w.Open()
	if err != nil {
		return err
	}
	defer memory.Close()
	if _, err := w.Look(g.ctx); commandline.IsUsageError(err) {
		return err
	}
	s := &rejuvenate.Schedule{Plan: c.plan(), World: w, Memory: memory, Tell: c.teller(g)}
	err = s.Run(g.ctx)
	if !errors.Is(err, context.Canceled) {
		return err
	}
	warnOfIncompleteTurns(w, memory)
	if c.Once {
		return errors.New("interrupted before all replicas were rejuvenated; repeat the command to resume")
	}
	return nil
}

// warnOfIncompleteTurns reports the turns that a stopped schedule has begun and not completed.
func warnOfIncompleteTurns(w *rejuvenate.Fleet, memory *rejuvenate.Memory) {
	const text = "the turn of %s is incomplete, so a replica may still trust its retired key; restart the schedule to " +
		"complete it"
	for _, t := range memory.Incomplete {
		w.Warn(fmt.Sprintf(text, fmt.Sprint("r", t.Replica)))
	}
	if memory.Under != nil {
		w.Warn(fmt.Sprintf(text, memory.Under.Replica))
	}
}

// check judges the flags.
func (c *rejuvenateCmd) check() error {
	switch {
	case c.Every < 0 || c.Timeout <= 0:
		return errors.New("--every, --timeout: must be a positive duration, such as 24h")
	case c.DryRun:
		return nil
	case c.Command == "":
		return errors.New("--command is missing; specify the command that rejuvenates and restarts a replica")
	case c.Every == 0 && !c.Once:
		return errors.New(
			"specify --every TIME to rejuvenate one replica per interval, or --once to rejuvenate each replica once")
	}
	return nil
}

func (c *rejuvenateCmd) plan() rejuvenate.Plan {
	return rejuvenate.Plan{Every: c.Every, Once: c.Once, Patience: c.Timeout, Pause: membership.RenewalPause}
}

// teller tells people or scripts what happens.
func (c *rejuvenateCmd) teller(g *globals) func(rejuvenate.Event) {
	lines := json.NewEncoder(g.out)
	lines.SetEscapeHTML(false)
	return func(e rejuvenate.Event) {
		if c.JSON {
			_ = lines.Encode(e)
			return
		}
		fmt.Fprintf(g.out, "%s  %s\n", e.Time.Local().Format(time.TimeOnly), e.Text)
	}
}

// turnView is whose turn it is, for scripts.
type turnView struct {
	Cluster  string        `json:"cluster"`
	Epoch    uint32        `json:"epoch"`
	Safe     bool          `json:"safe"`          // a replica can be taken away now
	Why      string        `json:"why,omitempty"` // not
	Next     int           `json:"next"`          // replica
	Replicas []turnReplica `json:"replicas"`
}

// turnReplica is one replica.
type turnReplica struct {
	ID      int       `json:"id"`
	Cleaned time.Time `json:"cleaned,omitzero"` // by the schedule
	Leads   bool      `json:"leads"`
	Problem string    `json:"problem,omitempty"`
	// Incomplete says that the scheduler has not seen all replicas enter the epoch of this one's turn.
	Incomplete bool `json:"incomplete,omitempty"`
}

// look is --dry-run.
func (c *rejuvenateCmd) look(g *globals, w *rejuvenate.Fleet) error {
	memory, err := w.Read()
	if err != nil {
		return err
	}
	now, err := w.Look(g.ctx)
	if err != nil {
		return err
	}
	s := &rejuvenate.Schedule{Plan: c.plan(), Memory: memory}
	memory.Track(now, time.Now())
	next, _ := s.Next(now)
	v := turnView{Cluster: w.Name(), Epoch: now.Epoch, Why: now.Trouble(), Next: next.ID}
	v.Safe = v.Why == ""
	for _, r := range now.Replicas {
		v.Replicas = append(v.Replicas, turnReplica{r.ID, memory.When(r), r.Leads, r.Problem, memory.IsIncomplete(r)})
	}
	if c.JSON {
		err = g.printJSON(v)
	} else {
		err = v.print(g)
	}
	if err == nil && !v.Safe {
		return fmt.Errorf("no replica can be taken down now: %s", v.Why)
	}
	return err
}

// print shows it to people.
func (v turnView) print(g *globals) error {
	t := tabwriter.NewWriter(g.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "replica\trejuvenated\thealth")
	for _, r := range v.Replicas {
		cleaned, now := "never", "healthy"
		if !r.Cleaned.IsZero() {
			cleaned = r.Cleaned.Local().Format(time.DateTime)
		}
		if r.Incomplete {
			cleaned += " (incomplete)"
		}
		if r.Leads {
			now = "healthy, leader"
		}
		fmt.Fprintf(t, "r%d\t%s\t%s\n", r.ID, cleaned, cmp.Or(r.Problem, now))
	}
	fmt.Fprintf(t, "\nr%d is next\n", v.Next)
	return t.Flush()
}
