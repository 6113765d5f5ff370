// Package planning is prime model: how often replicas have to be cleaned, and how to spread them over sites.
package planning

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/internal/lab/chart"
	"github.com/primebft/prime/internal/ops/planner"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/figures"
)

// Command is prime model.
type Command struct {
	Strength      *chance  `placeholder:"P" help:"Assumed probability that one replica stays correct for a year, such as 0.9 or 90%."`
	Rejuvenations *float64 `placeholder:"N" help:"Replicas rejuvenated per day; 0 for none. Default: 0; with --devices 1, or solved for."`
	Devices       bool     `help:"Assume identity keys in hardware devices, and a script that rebuilds each machine."`
	F             *int     `placeholder:"N" help:"Byzantine replicas to tolerate. Default: 1, or solved for."`
	K             *int     `placeholder:"N" help:"Additional unavailable replicas to tolerate. Default: 0."`
	Replicas      int      `placeholder:"N" help:"Instead of --f and --k: number of replicas, with the largest possible f."`
	Lifetime      *float64 `placeholder:"YEARS" help:"Years for which the system should stay correct. Default: 30, or solved for."`
	Probability   *chance  `placeholder:"P" help:"Target probability that the system stays correct. Default: 0.95, or solved for."`
	Sites         []int    `placeholder:"N" help:"Spread replicas over this many sites, or check a layout such as 4,4,4."`
	Plot          string   `placeholder:"FILE" help:"Plot the required strength against the rejuvenation rate to this .svg or .png file."`
	JSON          bool     `name:"json" help:"Print one JSON object."`
}

const assumesDevices = `Rejuvenation evicts an intruder only with identity keys in hardware devices, and a script that
rebuilds each machine. The rates above 0 assume both; with key files, the rate is 0.`

// Help is shown below the flags.
func (*Command) Help() string {
	return `Calculates the probability that a cluster never has more than f compromised replicas. Replicas are assumed
to be compromised independently. The command solves for the first of these that you omit: replica strength,
probability, rejuvenation rate (with --devices), cluster size, lifetime.

With key files, rejuvenation evicts no intruder. The model therefore includes it only with --devices or
--rejuvenations.

With --sites, it shows how to place replicas so that the cluster keeps ordering updates while one site is lost, f
replicas are compromised and one is recovering.

Example:
  prime model
  prime model --devices --strength 0.8 --f 2
  prime model --devices --strength 0.8 --f 2 --probability 99% --plot strength.svg
  prime model --sites 4 --f 1
  prime model --sites 4,4,4`
}

// chance is a probability as people write it, above 0 and below 1.
type chance float64

// UnmarshalText reads 0.95 or 95%.
func (c *chance) UnmarshalText(text []byte) error {
	digits, percent := strings.CutSuffix(string(text), "%")
	p, err := strconv.ParseFloat(strings.TrimSpace(digits), 64)
	if percent {
		p /= 100
	}
	if err != nil || !(p > 0 && p < 1) {
		return fmt.Errorf("%q is not a probability between 0 and 1, such as 0.95 or 95%%", text)
	}
	*c = chance(p)
	return nil
}

// unknown is what is computed: the name of a flag.
type unknown string

const (
	byStrength      unknown = "strength"
	byProbability   unknown = "probability"
	byRejuvenations unknown = "rejuvenations"
	byF             unknown = "f"
	byK             unknown = "k"
	byLifetime      unknown = "lifetime"
)

// unknown chooses what to compute of what was left out; the rest has defaults.
func (c *Command) unknown() (unknown, error) {
	switch {
	case c.Strength == nil:
		return byStrength, nil
	case c.Probability == nil:
		return byProbability, nil
	case c.Rejuvenations == nil && c.Devices:
		return byRejuvenations, nil
	case c.F == nil && c.Replicas == 0:
		return byF, nil
	case c.Lifetime == nil:
		return byLifetime, nil
	case c.K == nil && c.Replicas == 0:
		return byK, nil
	}
	return "", commandline.UsageError(errors.New(
		"all values are given; omit the flag whose value you want to compute, such as --probability"))
}

// Run computes what was left out.
func (c *Command) Run(on *commandline.Invocation) error {
	if len(c.Sites) > 0 {
		return c.spread(on)
	}
	if c.Plot != "" {
		if _, err := chart.Format(c.Plot); err != nil {
			return commandline.UsageError(fmt.Errorf("--plot: %w", err))
		}
	}
	what, err := c.unknown()
	if err != nil {
		return err
	}
	q := question{unknown: what, correct: float64(or(c.Probability, 0.95))}
	s := planner.System{
		Strength: float64(or(c.Strength, 0.5)), PerDay: c.perDay(), Years: or(c.Lifetime, 30),
	}
	switch {
	case s.PerDay != 0 && !(s.PerDay >= planner.FewPerDay && s.PerDay <= planner.MostPerDay):
		return commandline.UsageError(fmt.Errorf("--rejuvenations %g: must be a daily rate of up to %s, or 0 for none",
			s.PerDay, figures.Thousands(planner.MostPerDay)))
	case !(s.Years >= planner.LeastYears && s.Years <= planner.MostYears):
		return commandline.UsageError(fmt.Errorf("--lifetime %g: must be from %g to %s years", s.Years,
			planner.LeastYears, figures.Thousands(planner.MostYears)))
	}
	if s.Group, err = commandline.Group(c.Replicas, c.F, c.K); err != nil {
		return err
	}
	answer, err := q.answer(s)
	if err != nil {
		return fmt.Errorf("--%s: %s", what, q.hopeless(s))
	}
	if c.Plot != "" {
		if err := draw(s, what, &answer, q.correct).Save(c.Plot); err != nil {
			return err
		}
	}
	t := q.table(s)
	if c.JSON {
		return on.PrintJSON(report{Computed: what, Answer: answer, Table: slices.Concat(t.answers...)})
	}
	return errors.Join(c.describe(on.Out, what, &answer), t.print(on.Out))
}

// perDay returns the rejuvenation rate, unless that is computed.
func (c *Command) perDay() float64 {
	if c.Devices {
		return or(c.Rejuvenations, 1)
	}
	return or(c.Rejuvenations, 0)
}

// or is what was given, or a default.
func or[T any](given *T, otherwise T) T {
	if given == nil {
		return otherwise
	}
	return *given
}

// report is what prime model --json prints.
type report struct {
	Computed unknown  `json:"computed"`
	Answer   system   `json:"answer"`
	Table    []system `json:"table"` // the same for other systems; those for which there is no answer are left out
}

// system is one system with everything that the formula connects.
type system struct {
	N             int     `json:"n"`
	F             int     `json:"f"`
	K             int     `json:"k"`
	Strength      float64 `json:"strength"`
	Rejuvenations float64 `json:"rejuvenations"` // a day
	Lifetime      float64 `json:"lifetime"`      // years
	Probability   float64 `json:"probability"`   // at least
	Failure       float64 `json:"failure"`       // what is left to 1, at most
}

// question is what is to be computed, and how probable it should be that the system stays correct.
type question struct {
	unknown unknown
	correct float64
}

// answer completes a system.
func (q question) answer(s planner.System) (system, error) {
	correct, fails := q.correct, 1-q.correct
	var err error
	switch q.unknown {
	case byStrength:
		s.Strength, err = s.LeastStrength(correct)
	case byProbability:
		correct, fails = s.Correct(), s.Fails()
	case byRejuvenations:
		s.PerDay, err = s.LeastPerDay(correct)
	case byF:
		s.Group, err = s.SmallestGroup(correct)
	case byK:
		s.Group, err = s.LargestGroup(correct)
	case byLifetime:
		s.Years, err = s.LongestLife(correct)
	}
	return system{
		N: s.Group.N(), F: s.Group.F(), K: s.Group.K(), Strength: s.Strength, Rejuvenations: s.PerDay,
		Lifetime: s.Years, Probability: correct, Failure: fails,
	}, err
}

// hopeless says why there is no answer, and what to do.
func (q question) hopeless(s planner.System) string {
	switch q.unknown {
	case byStrength:
		return "no replica strength is sufficient; use a lower --probability, a shorter --lifetime or a larger --f"
	case byRejuvenations:
		if s.Group.F() == 0 {
			return "with f = 0 one compromised replica is too many, at any rejuvenation rate; use a larger --f"
		}
		return "even one rejuvenation a second is not enough; use a larger --f or a lower --probability"
	case byF, byK:
		return fmt.Sprintf("no group of up to %d replicas is enough; use more --rejuvenations with --devices, or a "+
			"higher --strength",
			group.MaxReplicas)
	}
	return "the lifetime is less than a day; use more --rejuvenations with --devices, a larger --f or a " +
		"higher --strength"
}
