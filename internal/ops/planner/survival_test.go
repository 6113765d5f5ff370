package planner

import (
	"errors"
	"math"
	"testing"

	"pgregory.net/rapid"

	"github.com/primebft/prime/internal/proto/group"
)

// paper is a system as the paper's figures have them: it should live for 30 years.
func paper(f, k int, perDay float64) System {
	return System{Group: group.MustNew(f, k), PerDay: perDay, Years: 30}
}

// TestFigures: the strengths that the paper's figures show, which are for a probability of 95 %. Another
// program has computed them with 60 decimal digits.
func TestFigures(t *testing.T) {
	t.Parallel()
	rates := []float64{0.1, 0.5, 1, 2, 4, 8, 12, 24, 48}
	for _, row := range []struct {
		n, f, k int
		want    [9]float64
	}{
		{4, 1, 0, [9]float64{.9585, .9098, .8749, .8278, .7655, .6854, .6296, .5198, .3964}},
		{7, 2, 0, [9]float64{.8986, .7331, .6115, .4586, .2906, .1409, .0768, .0171, .0016}},
		{10, 3, 0, [9]float64{.8543, .5947, .4187, .2325, .0866, .0165, .0039, .0001, 0}},
		{13, 4, 0, [9]float64{.8266, .5078, .3095, .1312, .0296, .0022, .0002, 0, 0}},
		{16, 5, 0, [9]float64{.8102, .4552, .2488, .0853, .0128, .0004, 0, 0, 0}},
		{6, 1, 1, [9]float64{.9812, .9586, .9420, .9190, .8874, .8445, .8131, .7463, .6611}},
		{9, 2, 1, [9]float64{.9387, .8321, .7474, .6304, .4812, .3135, .2189, .0898, .0219}},
		{18, 5, 1, [9]float64{.8499, .5444, .3413, .1492, .0344, .0025, .0002, 0, 0}},
	} {
		for i, want := range row.want {
			s := paper(row.f, row.k, rates[i])
			got, err := s.LeastStrength(0.95)
			if err != nil || s.Group.N() != row.n || math.Abs(got-want) > 0.00005001 {
				t.Errorf("%v, %v a day: strength %.6f, %v; want %.4f", s.Group, rates[i], got, err, want)
			}
		}
	}
}

// TestTextOfThePaper: its text says that a strength of 0.54 is enough for seven replicas and one
// rejuvenation a day. Its formula and its figure say 0.6115.
func TestTextOfThePaper(t *testing.T) {
	t.Parallel()
	s := paper(2, 0, 1)
	if got, err := s.LeastStrength(0.95); err != nil || math.Abs(got-0.6115) > 0.00005 {
		t.Errorf("strength %v, %v", got, err)
	}
	s.Strength = 0.54
	if got := s.Correct(); math.Abs(got-0.904598) > 0.0000005 {
		t.Errorf("with 0.54 the system stays correct with probability %v", got)
	}
	if years, err := s.LongestLife(0.95); err != nil || math.Abs(years-15.3) > 0.05 {
		t.Errorf("with 0.54 it holds for %v years, %v", years, err)
	}
	if perDay, err := s.LeastPerDay(0.95); err != nil || math.Abs(perDay-1.40) > 0.005 {
		t.Errorf("with 0.54 it takes %v rejuvenations a day, %v", perDay, err)
	}
}

// TestExtremes: where the formula can be written down without a computer, it has all its digits, however
// near to 0 or 1 the probability is.
func TestExtremes(t *testing.T) {
	t.Parallel()
	same := func(what string, got, want float64) {
		if math.Abs(got/want-1) > 1e-6 {
			t.Errorf("%s: %g, want %g", what, got, want)
		}
	}
	for _, strength := range []float64{1e-9, 0.5, 1 - 1e-12} {
		for _, years := range []float64{1, 30} {
			one := System{Group: group.MustNew(0, 0), Strength: strength, PerDay: 3, Years: years}
			same("one replica", one.hazard(), -years*math.Log(strength))
			one.PerDay = 0
			same("one replica, never rejuvenated", one.hazard(), -years*math.Log(strength))
			all := System{Group: group.MustNew(0, 31), Strength: strength, PerDay: 100, Years: years}
			same("63 replicas, of which none may fall", all.hazard(), -years*63*64/2*math.Log(strength))
		}
	}
	// Two of four have to fall in one round: the products of two different ages of 1 to 4 add up to 35.
	s := System{Group: group.MustNew(1, 0), Strength: 1 - 1e-9, PerDay: 1, Years: 30}
	same("four strong replicas", s.Fails(), 30*365*35*math.Pow(1e-9/365, 2))
	if s.Correct() != 1 {
		t.Errorf("four strong replicas: %v", s.Correct())
	}
	// Where replicas are hopeless the 43 that had their turn last have to hold, be their chance ever so small.
	s = System{Group: group.MustNew(21, 0), Strength: 1e-9, PerDay: 0.001, Years: 0.001}
	same("64 weak replicas", s.hazard(), -0.001*43*44/2*math.Log(1e-9))
	s.PerDay = FewPerDay
	same("64 weak replicas that are never cleaned", s.hazard(), -0.001*43*44/2*math.Log(1e-9))
	// Largest group, weakest replicas: nothing overflows, and nothing is not a number.
	s = System{Group: group.MustNew(21, 0), Strength: 1e-300, PerDay: 0.001, Years: MostYears}
	if s.Correct() != 0 || s.Fails() != 1 {
		t.Errorf("hopeless replicas: %v, %v", s.Correct(), s.Fails())
	}
}

// TestNever: without rejuvenations it is the chance that at most f of n fall within the lifetime.
func TestNever(t *testing.T) {
	t.Parallel()
	s := System{Group: group.MustNew(1, 0), Strength: 0.9, Years: 2}
	one := 0.9 * 0.9
	if want := math.Pow(one, 4) + 4*math.Pow(one, 3)*(1-one); math.Abs(s.Correct()-want) > 1e-12 {
		t.Errorf("%v, want %v", s.Correct(), want)
	}
}

// system draws any system.
func system(t *rapid.T) System {
	f := rapid.IntRange(0, 21).Draw(t, "f")
	return System{
		Group:    group.MustNew(f, rapid.IntRange(0, (group.MaxReplicas-1-3*f)/2).Draw(t, "k")),
		Strength: rapid.Float64Range(1e-6, 1-1e-9).Draw(t, "strength"),
		PerDay:   rapid.Float64Range(0.1, 200).Draw(t, "a day"),
		Years:    rapid.Float64Range(0.5, 1000).Draw(t, "years"),
	}
}

// TestMonotone: stronger replicas, more rejuvenations, a shorter life and a larger f of as many replicas
// never do harm.
func TestMonotone(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		s := system(t)
		share := rapid.Float64Range(0, 1).Draw(t, "share")
		stronger, oftener, shorter, tolerant := s, s, s, s
		stronger.Strength += (1 - s.Strength) * share
		oftener.PerDay *= 1 + share
		shorter.Years *= 1 - share/2
		for _, g := range Groups(s.Group.N()) {
			if g.F() > s.Group.F() {
				tolerant.Group = g
				break
			}
		}
		for what, better := range map[string]System{
			"strength": stronger, "rejuvenations": oftener, "lifetime": shorter, "f": tolerant,
		} {
			if better.hazard() > s.hazard()*(1+1e-9) {
				t.Errorf("%s: %+v is worse than %+v: %g, %g", what, better, s, better.hazard(), s.hazard())
			}
		}
	})
}

// TestMoreReplicas: with k as it is, three more replicas for one more f help in every group that people build.
func TestMoreReplicas(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		s := paper(rapid.IntRange(0, 4).Draw(t, "f"), rapid.IntRange(0, 1).Draw(t, "k"),
			rapid.Float64Range(0.1, 48).Draw(t, "a day"))
		strength, err := s.LeastStrength(0.95)
		s.Group = group.MustNew(s.Group.F()+1, s.Group.K())
		less, errLarger := s.LeastStrength(0.95)
		if err != nil || errLarger != nil || less > strength {
			t.Errorf("%v takes a strength of %v, the group before it %v", s.Group, less, strength)
		}
	})
}

// TestSolvers: whatever is computed makes the system exactly as safe as it should be.
func TestSolvers(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		s := system(t)
		correct := rapid.Float64Range(0.01, 0.999999).Draw(t, "probability")
		check := func(what string, solved System, err error) {
			if errors.Is(err, ErrNone) {
				return
			}
			if got := solved.hazard() / -math.Log(correct); err != nil || math.Abs(got-1) > 1e-6 {
				t.Errorf("%s: %+v is correct with %v, not %v: %v", what, solved, solved.Correct(), correct, err)
			}
		}
		strong, often, long := s, s, s
		var err error
		strong.Strength, err = s.LeastStrength(correct)
		if strong.Strength > 1e-300 && strong.Strength < 1-1e-9 {
			check("strength", strong, err)
		}
		seldom := float64(s.Group.N()) / daysPerYear / s.Years
		if often.PerDay, err = s.LeastPerDay(correct); often.PerDay > seldom*1.001 {
			check("rejuvenations", often, err)
		}
		if long.Years, err = s.LongestLife(correct); long.Years < MostYears {
			check("lifetime", long, err)
		}
	})
}

// TestGroups: the smallest group is enough and the one before it is not; the largest k is enough and the
// next one is not.
func TestGroups(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		s := paper(1, rapid.IntRange(0, 3).Draw(t, "k"), rapid.Float64Range(0.5, 48).Draw(t, "a day"))
		s.Strength = rapid.Float64Range(0.3, 0.999).Draw(t, "strength")
		if g, err := s.SmallestGroup(0.95); err == nil {
			with, without := s, s
			with.Group = g
			if with.Correct() < 0.95 || g.K() != s.Group.K() {
				t.Errorf("%v is not enough: %v", g, with.Correct())
			}
			if g.F() > 0 {
				without.Group = group.MustNew(g.F()-1, g.K())
				if without.Correct() >= 0.95 {
					t.Errorf("%v is enough, too: %v", without.Group, without.Correct())
				}
			}
		}
		if g, err := s.LargestGroup(0.95); err == nil {
			with := s
			with.Group = g
			if with.Correct() < 0.95 || g.F() != 1 {
				t.Errorf("%v is not enough: %v", g, with.Correct())
			}
			if next, err := group.New(1, g.K()+1); err == nil {
				if with.Group = next; with.Correct() >= 0.95 {
					t.Errorf("%v is enough, too: %v", next, with.Correct())
				}
			}
		}
	})
}

// TestNoSolution: what cannot be is said, and what needs nothing gets nothing.
func TestNoSolution(t *testing.T) {
	t.Parallel()
	s := System{Group: group.MustNew(0, 1), Strength: 0.9, PerDay: 1, Years: 30}
	if v, err := s.LeastPerDay(0.95); !errors.Is(err, ErrNone) {
		t.Errorf("with f = 0 rejuvenations do not help, but %v are said to: %v", v, err)
	}
	s.Strength = 1e-9
	if g, err := s.SmallestGroup(0.95); !errors.Is(err, ErrNone) {
		t.Errorf("%v of hopeless replicas are enough: %v", g, err)
	}
	if g, err := s.LargestGroup(0.95); !errors.Is(err, ErrNone) {
		t.Errorf("%v of hopeless replicas are enough: %v", g, err)
	}
	if v, err := s.LongestLife(0.95); !errors.Is(err, ErrNone) {
		t.Errorf("hopeless replicas live for %v years: %v", v, err)
	}
	s = System{Group: group.MustNew(1, 0), Strength: 0.999, Years: 1}
	if v, err := s.LeastPerDay(0.95); err != nil || v != 0 {
		t.Errorf("strong replicas need %v rejuvenations for a year: %v", v, err)
	}
}
