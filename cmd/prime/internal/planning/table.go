package planning

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"text/tabwriter"

	"github.com/primebft/prime/internal/ops/planner"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/figures"
)

// Rates and strengths that tables and pictures have. The rates are those of the paper's figures.
func usualRates() []float64     { return []float64{0.1, 0.5, 1, 2, 4, 8, 12, 24, 48} }
func usualStrengths() []float64 { return []float64{0.5, 0.6, 0.7, 0.8, 0.9, 0.95, 0.99, 0.999} }

// describe is the answer for people, with everything that it rests on.
func (c *Command) describe(w io.Writer, what unknown, a *system) error {
	switch what {
	case byStrength:
		fmt.Fprintf(w, "Replicas need a strength of %s.\n\n", a.show(what))
	case byProbability:
		fmt.Fprintf(w, "The system stays correct with a probability of %s.\n\n", a.show(what))
	case byRejuvenations:
		if a.Rejuvenations == 0 {
			fmt.Fprint(w, "It takes no rejuvenations.\n\n")
			break
		}
		fmt.Fprintf(w, "It takes %s rejuvenations a day.\n\n", a.show(what))
	case byF:
		fmt.Fprintf(w, "It takes %d replicas, of which %d may be compromised.\n\n", a.N, a.F)
	case byK:
		fmt.Fprintf(w, "There can be up to %d replicas, of which %d may be unavailable.\n\n", a.N, a.K)
	case byLifetime:
		fmt.Fprintf(w, "The system stays correct for %s years.\n\n", a.show(what))
	}
	turn := "a day"
	if a.Rejuvenations > 0 {
		turn = fmt.Sprintf("a day, so each replica every %s days", amount(float64(a.N)/a.Rejuvenations))
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, row := range []struct {
		flag  unknown
		given bool
		unit  string
	}{
		{byStrength, c.Strength != nil, "that one replica stays correct for a year"},
		{byRejuvenations, c.Rejuvenations != nil, turn},
		{byF, c.F != nil || c.Replicas != 0, fmt.Sprintf("of %d replicas may be compromised", a.N)},
		{byK, c.K != nil || c.Replicas != 0, "more may be unavailable"},
		{byLifetime, c.Lifetime != nil, "years"},
		{byProbability, c.Probability != nil, "that the system stays correct"},
	} {
		from := "default"
		if row.given {
			from = "given"
		}
		if row.flag == what {
			from = "computed"
		}
		fmt.Fprintf(t, "  %s\t%s\t%s\t%s\n", row.flag, from, a.show(row.flag), row.unit)
	}
	if !c.Devices {
		fmt.Fprintf(t, "\n%s\n", assumesDevices)
	}
	return t.Flush()
}

// modelTable has the answers for other systems: a row for each rate, or strength if the rate is computed,
// and in it one for each group. Where the group is computed, it has probabilities.
type modelTable struct {
	shows   unknown
	columns []group.Group
	rows    []planner.System
	answers [][]system // of each row; those that there are not are left out
}

func (q question) table(s planner.System) *modelTable {
	t := &modelTable{shows: q.unknown, columns: q.columns(s.Group)}
	if q.unknown == byF || q.unknown == byK {
		t.shows = byProbability
	}
	if q.unknown == byRejuvenations {
		for _, s.Strength = range with(usualStrengths(), s.Strength) {
			t.rows = append(t.rows, s)
		}
	} else {
		for _, s.PerDay = range with(append(usualRates(), 0), s.PerDay) {
			t.rows = append(t.rows, s)
		}
	}
	for _, s := range t.rows {
		var row []system
		for _, s.Group = range t.columns {
			if answer, err := (question{t.shows, q.correct}).answer(s); err == nil {
				row = append(row, answer)
			}
		}
		t.answers = append(t.answers, row)
	}
	return t
}

// columns are the groups of a table: that of the question among those with other f, or k if that is what is
// computed.
func (q question) columns(asked group.Group) (list []group.Group) {
	for i := range 6 {
		f, k := i, asked.K()
		if q.unknown == byK {
			f, k = asked.F(), i
		}
		if g, err := group.New(f, k); err == nil && (f > 0 || asked.F() == 0) {
			list = append(list, g)
		}
	}
	if !slices.Contains(list, asked) {
		list = append(list, asked)
	}
	return list
}

// with is a sorted list that has this value as well.
func with(list []float64, v float64) []float64 {
	list = append(list, v)
	slices.Sort(list)
	return slices.Compact(list)
}

// print writes the table for people.
func (t *modelTable) print(w io.Writer) error {
	title := map[unknown]string{
		byStrength: "Strength needed", byProbability: "Probability", byLifetime: "Years",
		byRejuvenations: "Rejuvenations a day",
	}[t.shows]
	left, of := "a day", "rejuvenations a day"
	if t.shows == byRejuvenations {
		left, of = "strength", "strength"
	}
	fmt.Fprintf(w, "\n%s, by %s and group:\n\n", title, of)
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(table, "%s\t", left)
	for _, g := range t.columns {
		fmt.Fprintf(table, "n=%d f=%d k=%d\t", g.N(), g.F(), g.K())
	}
	fmt.Fprintln(table)
	for i, row := range t.rows {
		if t.shows == byRejuvenations {
			fmt.Fprintf(table, "%g\t", row.Strength)
		} else {
			fmt.Fprintf(table, "%g\t", row.PerDay)
		}
		for _, g := range t.columns {
			cell := "-"
			for _, a := range t.answers[i] {
				if a.N == g.N() && a.F == g.F() {
					cell = a.show(t.shows)
				}
			}
			fmt.Fprintf(table, "%s\t", cell)
		}
		fmt.Fprintln(table)
	}
	return table.Flush()
}

// show is one value for people.
func (a *system) show(what unknown) string {
	switch what {
	case byStrength:
		return likely(a.Strength, 1-a.Strength)
	case byProbability:
		return likely(a.Probability, a.Failure)
	case byRejuvenations:
		return amount(a.Rejuvenations)
	case byLifetime:
		if a.Lifetime >= planner.MostYears {
			return amount(a.Lifetime) + "+"
		}
		return amount(a.Lifetime)
	case byF:
		return strconv.Itoa(a.F)
	default:
		return strconv.Itoa(a.K)
	}
}

// likely is a probability with four digits, or with the distance from 0 or 1 if they would hide it.
func likely(p, rest float64) string {
	switch {
	case p == 0 || rest == 0:
		return strconv.FormatFloat(p, 'f', -1, 64)
	case p < 0.00005:
		return fmt.Sprintf("%.0e", p)
	case rest < 0.00005:
		return fmt.Sprintf("1-%.0e", rest)
	}
	return fmt.Sprintf("%.4f", p)
}

// amount is a number with three digits, or all of those before the point.
func amount(v float64) string {
	if v >= 1000 {
		return figures.Thousands(v)
	}
	return fmt.Sprintf("%.3g", v)
}
