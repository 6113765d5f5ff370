package latency

import (
	"cmp"
	"context"
	"slices"

	"github.com/primebft/prime/internal/sim/attack/shape"
)

// DefaultSteps is the number of strategies that a search tries unless it is told otherwise.
const DefaultSteps = 100

// survivors is how many of the best strategies a search keeps.
const survivors = 6

// Finding is the result of a search. The counts and waits of its Report cover all runs.
type Finding struct {
	Report
	Worst Options // repeats the run with the violation, or else the one that came closest to the bound
	Runs  int
}

// candidate is a strategy and its result.
type candidate struct {
	Report
	strategy shape.Strategy
	score    float64
}

// severity ranks an exceeded bound above another violation, and that above none.
func (c *candidate) severity() int {
	switch {
	case c.Closest > 1:
		return 2
	case c.Violation != "":
		return 1
	}
	return 0
}

type search struct {
	finding  Finding
	worst    candidate
	progress func(Finding)
}

// Search looks for the strategy that raises the longest wait most in the cluster of a seed. It draws strategies, keeps
// the best, and mutates these, until it has tried steps of them or one exceeds the bound. o.Strategy, if set, is tried
// first. progress is called after each run. If ctx ends, Search returns the result so far and an error.
func Search(ctx context.Context, o Options, steps int, progress func(Finding)) (Finding, error) {
	o.Length = cmp.Or(o.Length, newPlan(o.Seed, 0).trial)
	model, err := newRun(o)
	if err != nil {
		return Finding{}, err
	}
	s := &search{finding: Finding{Report: model.report, Worst: o}, progress: progress}
	space := model.plan.space(o.Seed, model.epoch.Wire)
	var best []candidate
	pick := func() shape.Strategy { return best[space.Rand.IntN(1+space.Rand.IntN(len(best)))].strategy }
	for step := 0; step < steps && s.worst.Closest <= 1; step++ {
		var strategy shape.Strategy
		switch {
		case step == 0 && o.Strategy != nil:
			strategy = o.Strategy
		case step < 3*survivors || step%4 == 0:
			strategy = space.Draw()
		default:
			strategy = space.Mutate(pick(), pick())
		}
		c, err := s.try(ctx, strategy)
		if err != nil {
			return s.finding, err
		}
		if cmp.Or(cmp.Compare(c.severity(), s.worst.severity()), cmp.Compare(c.Closest, s.worst.Closest)) > 0 {
			s.adopt(c)
		}
		best = survive(best, c)
	}
	err = s.shrink(ctx)
	return s.finding, err
}

// survive adds a candidate to the best ones, which are in descending order. Of two with the same score it keeps the
// shorter one, so that mutations without an effect do not displace other strategies.
func survive(best []candidate, c candidate) []candidate {
	i, same := slices.BinarySearchFunc(best, c, func(a, b candidate) int { return cmp.Compare(b.score, a.score) })
	if !same {
		best = slices.Insert(best, i, c)
	} else if len(c.strategy) <= len(best[i].strategy) {
		best[i] = c
	}
	return best[:min(len(best), survivors)]
}

// try runs a strategy. Its score is the longest wait plus the mean wait, both relative to their limits; the mean
// rewards a change that does not raise the longest wait yet.
func (s *search) try(ctx context.Context, strategy shape.Strategy) (candidate, error) {
	o := s.finding.Worst
	o.Strategy = strategy
	r, err := newRun(o)
	if err != nil {
		return candidate{}, err
	}
	if r.simulate(ctx); ctx.Err() != nil {
		return candidate{}, ctx.Err()
	}
	s.finding.Runs++
	s.finding.Add(r.report.Counts)
	s.finding.Raise(r.report.Waits)
	s.progress(s.finding)
	return candidate{r.report, strategy, r.report.Closest + r.checker.mean.sum/max(1, r.checker.mean.count)}, nil
}

func (s *search) adopt(c candidate) {
	s.worst, s.finding.Violation, s.finding.Worst.Strategy = c, c.Violation, c.strategy
}

// shrink removes the rules that a violation does not need.
func (s *search) shrink(ctx context.Context) error {
	for i := len(s.worst.strategy) - 1; i >= 0 && s.worst.Violation != ""; i-- {
		c, err := s.try(ctx, slices.Delete(slices.Clone(s.worst.strategy), i, i+1))
		if err != nil {
			return err
		}
		if c.severity() >= s.worst.severity() {
			s.adopt(c)
		}
	}
	return nil
}
