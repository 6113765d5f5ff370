// Package planner says how probable it is that a system of replicas stays correct while one after the other
// is rejuvenated, and how replicas are to be spread over sites. It computes, and does nothing else.
//
// Source: SRDS 2014 section VI. To rejuvenate a replica is to start it anew from what no attacker can have
// changed, with new keys. The model takes replicas for identical and independent, and a rejuvenation for
// instantaneous. It takes rounds for independent, too, although a compromised replica stays so until its
// turn: that makes it cautious.
package planner

import (
	"math"

	"github.com/primebft/prime/internal/proto/group"
)

const daysPerYear = 365

// Limits of what the model is asked, and of what it answers.
const (
	FewPerDay  = 1e-9     // rejuvenations, if there are any
	MostPerDay = 86_400.0 // one a second
	LeastYears = 0.001
	MostYears  = 1e6
)

// System is what the probability depends on.
type System struct {
	Group    group.Group
	Strength float64 // how probable it is that one replica stays correct for a year; above 0 and below 1
	PerDay   float64 // rejuvenations in the whole system, by turns; 0: none
	Years    float64 // of life
}

// Correct is the probability that the system stays correct: at no time are more than f replicas compromised.
func (s System) Correct() float64 { return math.Exp(-s.hazard()) }

// Fails is 1-Correct, exact also where Correct is so near to 1 that the difference would be lost.
func (s System) Fails() float64 { return -math.Expm1(-s.hazard()) }

// hazard is -ln Correct.
func (s System) hazard() float64 { return s.hazardAt(-math.Log(s.Strength)) }

// hazardAt is the hazard if one replica falls at this rate, in compromises a year.
func (s System) hazardAt(rate float64) float64 {
	if s.PerDay == 0 {
		return loss(s.Group, func(int) float64 { return rate * s.Years })
	}
	rounds := daysPerYear * s.PerDay * s.Years
	round := rate / (daysPerYear * s.PerDay)
	return rounds * loss(s.Group, func(turn int) float64 { return float64(turn) * round })
}

// loss is -ln of the probability that at most f replicas are bad. A replica is good with probability
// exp(-exposure); turns count from 1, the replica that was rejuvenated last.
func loss(g group.Group, exposure func(turn int) float64) float64 {
	bad := make([]float64, g.N()+1) // how probable it is that so many are
	bad[0] = 1
	for turn := 1; turn <= g.N(); turn++ {
		e := exposure(turn)
		good, fallen := math.Exp(-e), -math.Expm1(-e)
		for i := turn; i > 0; i-- {
			bad[i] = bad[i]*good + bad[i-1]*fallen
		}
		bad[0] *= good
	}
	within, beyond := 0.0, 0.0 // both are sums of what is not negative, so neither loses digits
	for i, p := range bad {
		if i <= g.F() {
			within += p
		} else {
			beyond += p
		}
	}
	if beyond < within {
		return -math.Log1p(-beyond)
	}
	if within > 0 {
		return -math.Log(within)
	}
	least := 0.0 // too small to be written down: those who had their turn last are the last that are good
	for turn := 1; turn <= g.N()-g.F(); turn++ {
		least += exposure(turn)
	}
	return least
}
