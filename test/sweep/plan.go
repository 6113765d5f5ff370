package sweep

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
)

// filter selects scenarios; see Options.
type filter struct{ operation, application, variant, scope, fault, machine, file, site *regexp.Regexp }

func newFilter(o Options) (f filter, err error) {
	compile := func(form, pattern string) *regexp.Regexp {
		r, invalid := regexp.Compile(fmt.Sprintf(form, cmp.Or(pattern, ".*")))
		err = cmp.Or(err, invalid)
		return r
	}
	names := func(list string) *regexp.Regexp { return compile("^(%s)$", strings.ReplaceAll(list, ",", "|")) }
	f = filter{names(o.Operation), names(o.Application), names(o.Variant), names(o.Scope), names(o.Fault),
		names(o.Machine), compile("%s", o.File), compile("%s", o.Site)}
	return f, err
}

// A scenario is worth the sum of these weights, each divided by the square of one plus the number of earlier scenarios
// that share the feature. See planner.add for the features.
var weights = [...]float64{16, 8, 6, 4, 3, 1}

// candidate is a scenario that has not run yet.
type candidate struct {
	base   *scenario
	point  *point
	scope  string
	counts [len(weights)]*int
}

func (c *candidate) worth() (sum float64) {
	for i, n := range c.counts {
		sum += weights[i] / float64((1+*n)*(1+*n))
	}
	return sum
}

const (
	tournament = 4000 // candidates that are compared for each choice
	baseEvery  = 10   // scenarios for each run without a fault, after the first of each operation
	otherEvery = 5    // scenarios for each one without the settings of prime init, if there is a choice
)

// turns is the order in which the faults are chosen. Errors apply to the most call sites.
var turns = []string{power, eio, kill, enospc, eio, damage, power, hang, eio, power}

// planner orders the scenarios so that every prefix spreads over call sites, faults, operations and applications.
type planner struct {
	filter     filter
	rng        *rand.Rand
	bases      []scenario             // runs without a fault that have not started
	candidates map[string][]candidate // by fault
	counts     map[[5]string]*int     // by feature
	credit     int                    // scenarios until the next base
	turn       int
	secureOwed int // scenarios with the settings of prime init that must precede the next one without them
}

func newPlanner(o Options, f filter) *planner {
	p := &planner{filter: f, rng: rand.New(rand.NewPCG(o.Seed, 0)), candidates: map[string][]candidate{},
		counts: map[[5]string]*int{}}
	var lists [][]scenario
	for i, op := range operations {
		if list := p.basesOf(op, o.Applications, i+int(o.Seed%8)); len(list) > 0 && (!op.onRequest || o.Operation != "") {
			lists = append(lists, list)
		}
	}
	p.credit = -baseEvery * (len(lists) - 1)
	for round := range 2 * len(variants) * len(o.Applications) {
		for _, list := range lists {
			if round < len(list) {
				p.bases = append(p.bases, list[round])
			}
		}
	}
	return p
}

// basesOf returns an operation's runs without a fault. Neighbours differ in application, variant and scope.
func (p *planner) basesOf(op *operation, applications []Application, shift int) (list []scenario) {
	f := p.filter
	for round := range 2 * len(variants) {
		for i, a := range applications {
			s := scenario{Operation: op.name, Application: a.Name, Fault: noFault,
				Variant: variants[(round+i+shift)%len(variants)], Scope: scopes[(round%len(variants)+round/len(variants))%2]}
			if s.Scope == scopeDown && op.down == "" {
				continue
			}
			if op.supports(a) && f.operation.MatchString(op.name) && f.application.MatchString(a.Name) &&
				f.variant.MatchString(s.Variant) && slices.ContainsFunc(scopesOf(s), f.scope.MatchString) {
				list = append(list, s)
			}
		}
	}
	return list
}

// scopesOf returns the scopes that use the points of a base.
func scopesOf(base scenario) []string {
	if base.Scope == scopeOne {
		return []string{scopeOne, scopeAll}
	}
	return []string{scopeDown}
}

// add makes candidates of the points that a run without a fault has found.
func (p *planner) add(base scenario, points []point) {
	op, f := findOperation(base.Operation), p.filter
	selected := slices.DeleteFunc(slices.Clone(faults), func(s string) bool { return !f.fault.MatchString(s) })
	within := slices.DeleteFunc(scopesOf(base), func(s string) bool { return !f.scope.MatchString(s) })
	for i := range points {
		at := &points[i]
		if !f.machine.MatchString(at.Machine) || !f.file.MatchString(cmp.Or(at.Damaged, at.File)) ||
			!f.site.MatchString(at.Site) ||
			at.Damaged != "" && op.losesState && slices.Index(op.targets, at.Machine) > 0 {
			continue
		}
		call, count := at.call(), fmt.Sprint(min(at.Count, 8))
		function, _, _ := strings.Cut(call, "@")
		for _, fault := range selected {
			for _, scope := range within {
				if !applies(fault, *at) || scope == scopeAll && (fault == damage || at.Machine == followerName) {
					continue
				}
				c := candidate{base: &base, point: at, scope: scope}
				for i, feature := range [len(weights)][5]string{
					{fault, function},
					{fault, "", call},
					{fault, "", op.name, base.Application, scope},
					{fault, function, op.name},
					{fault, function, base.Application, scope},
					{fault, call, op.name, at.Machine, count},
				} {
					if c.counts[i] = p.counts[feature]; c.counts[i] == nil {
						c.counts[i] = new(int)
						p.counts[feature] = c.counts[i]
					}
				}
				p.candidates[fault] = append(p.candidates[fault], c)
			}
		}
	}
}

// call names the place of a fault regardless of the machine and the repetition.
func (p point) call() string { return cmp.Or(p.Damaged, p.Kind+" "+p.File+" "+p.Site) }

// next returns the next scenario, or false if there is none until add is called.
func (p *planner) next() (scenario, bool) {
	for i := 0; i < len(turns) && (p.credit > 0 || len(p.bases) == 0); i++ {
		fault := turns[p.turn%len(turns)]
		if p.turn++; len(p.candidates[fault]) > 0 {
			p.credit--
			return p.choose(fault), true
		}
	}
	if len(p.bases) == 0 {
		return scenario{}, false
	}
	s := p.bases[0]
	p.bases, p.credit = p.bases[1:], min(p.credit, 0)+baseEvery
	return s, true
}

func (p *planner) choose(fault string) scenario {
	list := p.candidates[fault]
	best, most := 0, 0.0
	for range tournament {
		i := p.rng.IntN(len(list))
		worth := list[i].worth()
		if p.secureOwed > 0 && !list[i].base.secure() {
			worth /= 1e12
		}
		if worth > most {
			best, most = i, worth
		}
	}
	c := list[best]
	list[best] = list[len(list)-1]
	p.candidates[fault] = list[:len(list)-1]
	for _, n := range c.counts {
		*n++
	}
	s := *c.base
	if s.secure() {
		p.secureOwed--
	} else {
		p.secureOwed += otherEvery - 1
	}
	s.Fault, s.Scope, s.Point = fault, c.scope, *c.point
	return s
}
