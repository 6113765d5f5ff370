package planner

import (
	"errors"
	"fmt"
	"slices"

	"github.com/primebft/prime/internal/proto/group"
)

// Layout is how many replicas each site has.
type Layout []int

// Worst is what may happen to a cluster at the same time.
type Worst struct {
	Site        bool // the one with the most replicas is lost
	Compromised bool // f replicas are, elsewhere, and say nothing
	Recovering  bool // one more replica is
}

// Worsts are all cases of which a layout survives some and not others, from the mildest.
func Worsts() []Worst {
	return []Worst{
		{Compromised: true}, {Compromised: true, Recovering: true},
		{Site: true}, {Site: true, Recovering: true}, {Site: true, Compromised: true},
		{Site: true, Compromised: true, Recovering: true},
	}
}

// Groups are all groups of n replicas, from that with the smallest f.
func Groups(n int) (list []group.Group) {
	for f := 0; f <= min(n, group.MaxReplicas); f++ {
		for k := 0; k <= min(n, group.MaxReplicas); k++ {
			if g, err := group.New(f, k); err == nil && g.N() == n {
				list = append(list, g)
			}
		}
	}
	return list
}

// Survives reports whether the replicas that are left can order updates.
func (l Layout) Survives(g group.Group, w Worst) bool {
	away := 0
	if w.Site {
		away = slices.Max(l)
	}
	if w.Compromised {
		away += g.F()
	}
	if w.Recovering {
		away++
	}
	return g.N()-away >= g.Quorum()
}

// controlCentres is how many sites a plant is controlled from. While one of them is lost, the other has a
// correct replica.
const controlCentres = 2

// atControl is how many replicas a control centre needs for that: f compromised, one recovering, one correct.
func atControl(g group.Group) int { return g.OneCorrect() + 1 }

// Controls reports whether two sites can be control centres.
func (l Layout) Controls(g group.Group) bool {
	enough := 0
	for _, replicas := range l {
		if replicas >= atControl(g) {
			enough++
		}
	}
	return enough >= controlCentres
}

// Spread puts the replicas of a group at so many sites, as evenly as control centres allow.
func Spread(g group.Group, sites int) Layout {
	l := make(Layout, sites)
	left := g.N()
	if first := atControl(g); sites > controlCentres && controlCentres*first+sites-controlCentres <= left {
		for i := range controlCentres {
			l[i], left = first, left-first
		}
	}
	for ; left > 0; left-- {
		least := 0
		for i, replicas := range l {
			if replicas < l[least] {
				least = i
			}
		}
		l[least]++
	}
	return l
}

// ForSites is the smallest group that survives everything at once at so many sites, f replicas being
// compromised.
func ForSites(f, sites int) (group.Group, Layout, error) {
	if sites < 3 {
		return group.Group{}, nil, errors.New("with one or two sites, one site has at least half of the replicas, so " +
			"losing it leaves no quorum: use at least 3")
	}
	for k := 0; ; k++ {
		g, err := group.New(f, k)
		if err != nil {
			return group.Group{}, nil, fmt.Errorf("f = %d at %d sites needs more than the maximum of %d replicas: use a "+
				"smaller --f", f, sites, group.MaxReplicas)
		}
		if g.N() < sites {
			continue
		}
		l := Spread(g, sites)
		if l.Controls(g) && l.Survives(g, Worst{Site: true, Compromised: true, Recovering: true}) {
			return g, l, nil
		}
	}
}

// Stripe says which replicas are at each site, and how many leaders in a row can be bad if a site is lost,
// f replicas are compromised and one is recovering: after so many view changes a correct one leads.
// Replicas lead in the order of their ids, so those of one site are kept apart.
func (l Layout) Stripe(g group.Group) (at [][]group.ID, row int) {
	var best []int
	alone := 0 // leaders in a row that are lost with a site, if nothing else happens
	for i := range g.N() {
		site := l.deal(g.N(), (len(l)+i-1)%g.N()+1) // every site in turn, if nothing is better
		r, a := badLeaders(site, g.F()+1), badLeaders(site, 0)
		if best == nil || r < row || r == row && a < alone {
			best, row, alone = site, r, a
		}
	}
	at = make([][]group.ID, len(l))
	for i, site := range best {
		at[site] = append(at[site], group.FromIndex(i))
	}
	return at, row
}

// deal gives every site its replicas, the largest site first, each so many ids after the one before. The
// result is the site of each replica.
func (l Layout) deal(n, step int) []int {
	order := make([]int, 0, n) // sites, as often as they have replicas
	for i, replicas := range l {
		order = append(order, slices.Repeat([]int{i}, replicas)...)
	}
	slices.SortStableFunc(order, func(a, b int) int { return l[b] - l[a] })
	site := make([]int, n)
	next := 0
	for first := range step {
		for i := first; i < n; i += step {
			site[i] = order[next]
			next++
		}
	}
	return site
}

// badLeaders is the longest row of replicas that are all of one site, but for some others.
func badLeaders(site []int, others int) int {
	most := 0
	for lost := range slices.Max(site) + 1 {
		for first := range site {
			row, left := 0, others
			for ; row < len(site); row++ {
				if site[(first+row)%len(site)] == lost {
					continue
				}
				if left--; left < 0 {
					break
				}
			}
			most = max(most, row)
		}
	}
	return most
}

// ClientSites is how many sites a client has to reach, whichever they are, so that f+1 correct replicas
// answer it in the worst case; 0 if even all of them are not enough.
func (l Layout) ClientSites(g group.Group) int {
	reached := 0
	for i, replicas := range slices.Sorted(slices.Values(l)) {
		if reached-g.F()-1 >= g.OneCorrect() { // the largest of those reached is the one that is lost
			return i + 1
		}
		reached += replicas
	}
	return 0
}
