package planner

import (
	"errors"
	"math"

	"github.com/primebft/prime/internal/proto/group"
)

// ErrNone is returned when no value makes the system as safe as it should be.
var ErrNone = errors.New("no value is enough")

// Rates at which one replica falls, in compromises a year, between which strengths are looked for. At the
// lower one the strength is the last number below 1 that still has a few digits, at the upper one it is
// almost 0.
const (
	leastRate = 1e-14
	mostRate  = 700
)

// LeastStrength is how strong replicas have to be for the system to stay correct with this probability.
func (s System) LeastStrength(correct float64) (float64, error) {
	allowed := -math.Log(correct)
	rate, err := last(leastRate, mostRate, func(rate float64) bool { return s.hazardAt(rate) <= allowed })
	return math.Exp(-rate), err
}

// LeastPerDay is how many rejuvenations a day the system needs to stay correct with this probability; 0 if
// it needs none.
func (s System) LeastPerDay(correct float64) (float64, error) {
	allowed := -math.Log(correct)
	holds := func(perDay float64) bool {
		s.PerDay = perDay
		return s.hazard() <= allowed
	}
	if holds(0) {
		return 0, nil
	}
	// The formula is about systems in which everybody has had a turn: one in a lifetime is the least that
	// it can judge.
	seldom := daysPerYear * s.Years / float64(s.Group.N())
	pause, err := last(1/MostPerDay, seldom, func(days float64) bool { return holds(1 / days) })
	return 1 / pause, err
}

// LongestLife is for how long the system stays correct with this probability, up to the constant MostYears.
func (s System) LongestLife(correct float64) (float64, error) {
	allowed := -math.Log(correct)
	return last(LeastYears, MostYears, func(years float64) bool {
		s.Years = years
		return s.hazard() <= allowed
	})
}

// SmallestGroup is the group with the fewest replicas, k being as in the system, that stays correct with
// this probability. It tries them all: more replicas can make a system weaker, since each has its turn
// less often.
func (s System) SmallestGroup(correct float64) (group.Group, error) {
	for f := 0; ; f++ {
		g, err := group.New(f, s.Group.K())
		if err != nil {
			return group.Group{}, ErrNone
		}
		if s.Group = g; s.hazard() <= -math.Log(correct) {
			return g, nil
		}
	}
}

// LargestGroup is the group with the largest k, f being as in the system, that stays correct with this
// probability.
func (s System) LargestGroup(correct float64) (best group.Group, err error) {
	err = ErrNone
	for k := 0; ; k++ {
		g, end := group.New(s.Group.F(), k)
		if end != nil {
			return best, err
		}
		if s.Group = g; s.hazard() <= -math.Log(correct) {
			best, err = g, nil
		}
	}
}

// last is the largest value for which something holds that holds up to some value, and not beyond it.
func last(from, to float64, holds func(float64) bool) (float64, error) {
	if !holds(from) {
		return from, ErrNone
	}
	if holds(to) {
		return to, nil
	}
	for {
		middle := math.Sqrt(from) * math.Sqrt(to)
		if middle <= from || middle >= to { // there is no number between them
			return from, nil
		}
		if holds(middle) {
			from = middle
		} else {
			to = middle
		}
	}
}
