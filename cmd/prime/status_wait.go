package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/figures"
	"github.com/primebft/prime/internal/sys/health"
)

const (
	defaultWait = 2 * time.Minute        // of prime status --wait
	waitPoll    = 200 * time.Millisecond // between its rounds of questions
)

// wait shows the status once the replica or the cluster is healthy, or once the timeout has passed.
func (c *statusCmd) wait(g *globals) error {
	timeout := defaultWait
	if c.Timeout != nil {
		timeout = *c.Timeout
	}
	if timeout <= 0 {
		return usageError(errors.New("--timeout: must be a positive duration, such as 30s"))
	}
	if _, err := os.Stat(c.Dir); err != nil {
		_, remedy := c.show(g)
		return cmp.Or(remedy, err)
	}
	probe := c.replicaProblems()
	if isCluster(c.Dir) {
		probe = c.clusterProblems()
	}
	problems, err := awaitHealth(g.ctx, timeout, probe)
	if err != nil {
		return err
	}
	_, err = c.show(g)
	if len(problems) == 0 {
		return err
	}
	if err != nil {
		return fmt.Errorf("not healthy after %s: %w", timeout, err)
	}
	return fmt.Errorf("not healthy after %s: %s; see docs/operate/troubleshooting.md, or raise --timeout", timeout,
		strings.Join(problems, ", "))
}

// healthProbe returns the reasons why its subject is not healthy. An error ends the wait.
type healthProbe func(context.Context) (problems []string, err error)

// awaitHealth probes until no problem remains or the timeout has passed, and returns the last problems.
func awaitHealth(ctx context.Context, timeout time.Duration, probe healthProbe) ([]string, error) {
	for end := time.Now().Add(timeout); ; {
		problems, err := probe(ctx)
		if err != nil || len(problems) == 0 || !time.Now().Before(end) {
			return problems, err
		}
		if err := chans.Sleep(ctx, min(waitPoll, time.Until(end))); err != nil {
			return nil, err
		}
	}
}

// catchUpGoal is the highest ordinal that was known to be executed when the replicas became healthy. A healthy replica
// can lack a window of ordinals, which takes long to fetch on a slow link. The goal stays fixed, so load does not
// prolong the wait.
type catchUpGoal uint64

// check returns the given problems, or, if there are none, the replicas that have not reached the goal.
func (g *catchUpGoal) check(problems []string, replicas ...standing) []string {
	if len(problems) > 0 {
		*g = 0
		return problems
	}
	if *g == 0 {
		for _, s := range replicas {
			*g = max(*g, catchUpGoal(s.Ordinal), catchUpGoal(s.target))
		}
	}
	for _, s := range replicas {
		if s.Ordinal < uint64(*g) {
			problems = append(problems, fmt.Sprintf("%s is at ordinal %d of %d", s.name(), s.Ordinal, *g))
		}
	}
	return problems
}

// replicaProblems returns the probe of a replica directory.
func (c *statusCmd) replicaProblems() healthProbe {
	var goal catchUpGoal
	return func(ctx context.Context) ([]string, error) {
		s := (&place{dir: c.Dir}).ask(ctx, statusTimeout)
		return goal.check(s.problems(), s), nil
	}
}

// problems is problem for a replica that is shown alone.
func (s *standing) problems() []string {
	if problem := s.problem(); problem != "" {
		return []string{"the replica " + problem}
	}
	return nil
}

// clusterProblems returns the probe of a cluster directory.
func (c *statusCmd) clusterProblems() healthProbe {
	last, goal := new(overview), catchUpGoal(0)
	return func(ctx context.Context) ([]string, error) {
		o, err := last.refresh(ctx, c.Dir, statusTimeout)
		if err != nil {
			return nil, err
		}
		last = o
		members := slices.DeleteFunc(slices.Clone(o.Replicas), func(s standing) bool { return s.Replica == 0 })
		return goal.check(o.problems(), members...), nil
	}
}

// problems names each member that is not healthy, in the newest epoch and connected to all others.
func (o *overview) problems() (problems []string) {
	for i := range o.Replicas {
		s := &o.Replicas[i]
		switch problem := s.problem(); {
		case s.Replica == 0: // the directory of a removed replica
		case problem != "":
			problems = append(problems, s.name()+" "+problem)
		case s.Epoch < o.config.Epoch:
			problems = append(problems, fmt.Sprintf("%s is still in epoch %d", s.name(), s.Epoch))
		case s.Connected < o.members:
			problems = append(problems, fmt.Sprintf("%s is connected to %d of %d", s.name(), s.Connected, o.members))
		}
	}
	return problems
}

// problem says why a replica is not healthy; it is empty if the replica is.
func (s *standing) problem() string {
	switch {
	case !s.Answers, s.word() != node.StateRunning:
		return "is " + s.word()
	case s.mismatch != "":
		return s.mismatch
	case s.Health != monitor.OK:
		return "is " + figures.Printable(string(s.Health))
	case s.Behind > 0:
		return fmt.Sprintf("is %d ordinals behind", s.Behind)
	case s.votes != nil && s.votes.Differ: // with either warning, backups and changes would fail
		return "has the warning " + health.StatesDiffer
	case s.votes != nil && s.votes.Overdue:
		return "has the warning " + health.CheckpointOverdue
	}
	return ""
}
