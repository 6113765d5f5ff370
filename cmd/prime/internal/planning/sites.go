package planning

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/internal/ops/planner"
	"github.com/primebft/prime/internal/proto/group"
)

// sitesReport is what prime model --sites --json prints.
type sitesReport struct {
	Answer sitesView   `json:"answer"`
	Table  []sitesView `json:"table"` // the smallest groups that survive everything at once
}

// sitesView is one layout.
type sitesView struct {
	N              int         `json:"n"`
	F              int         `json:"f"`
	K              int         `json:"k"`
	Quorum         int         `json:"quorum"`
	Sites          []int       `json:"sites"`           // replicas of each
	Replicas       [][]int     `json:"replicas"`        // their ids
	Survives       bool        `json:"survives"`        // everything at once
	Cases          []sitesCase `json:"cases"`           // what can happen, one by one
	ControlCentres bool        `json:"control_centres"` // while one of two sites is lost, the other has a correct replica
	ClientSites    int         `json:"client_sites"`    // that a client has to reach for an answer in the worst case; 0: all are too few
	ViewChanges    int         `json:"view_changes"`    // until a correct replica leads, in the worst case
}

// sitesCase is something that can happen.
type sitesCase struct {
	Site        bool `json:"site"`        // the largest is lost
	Compromised int  `json:"compromised"` // so many replicas elsewhere are
	Recovering  int  `json:"recovering"`
	Survives    bool `json:"survives"` // the others order updates
}

// viewSites judges a layout.
func viewSites(g group.Group, l planner.Layout) sitesView {
	v := sitesView{
		N: g.N(), F: g.F(), K: g.K(), Quorum: g.Quorum(), Sites: l,
		ControlCentres: l.Controls(g), ClientSites: l.ClientSites(g),
	}
	at, row := l.Stripe(g)
	v.ViewChanges = row
	for _, ids := range at {
		site := make([]int, len(ids))
		for i, id := range ids {
			site[i] = int(id)
		}
		v.Replicas = append(v.Replicas, site)
	}
	for _, w := range planner.Worsts() {
		c := sitesCase{Site: w.Site, Survives: l.Survives(g, w)}
		if w.Compromised {
			c.Compromised = g.F()
		}
		if w.Recovering {
			c.Recovering = 1
		}
		v.Cases, v.Survives = append(v.Cases, c), c.Survives // the last is everything at once
	}
	return v
}

// spread spreads replicas over sites, or judges how they are spread.
func (c *Command) spread(on *commandline.Invocation) error {
	if c.Strength != nil || c.Rejuvenations != nil || c.Lifetime != nil || c.Probability != nil ||
		c.Devices || c.Replicas != 0 || c.Plot != "" {
		return commandline.UsageError(errors.New("--sites: can be combined only with --f, --k and --json"))
	}
	sizes, layout, err := c.layout()
	if err != nil {
		return commandline.UsageError(err)
	}
	report := sitesReport{Answer: viewSites(sizes, layout)}
	for f := 1; f <= 3; f++ {
		for sites := 3; sites <= 5; sites++ {
			sizes, layout, err := planner.ForSites(f, sites)
			if err != nil {
				return err
			}
			report.Table = append(report.Table, viewSites(sizes, layout))
		}
	}
	if c.JSON {
		return on.PrintJSON(report)
	}
	return report.print(on.Out)
}

// layout is the one that was asked for, or about.
func (c *Command) layout() (group.Group, planner.Layout, error) {
	total := 0
	for _, replicas := range c.Sites {
		if replicas < 1 || replicas > group.MaxReplicas {
			return group.Group{}, nil, fmt.Errorf("--sites %s: specify the number of sites, or the number of replicas at each "+
				"site, from 1 to %d", joined(c.Sites, ","), group.MaxReplicas)
		}
		total += replicas
	}
	switch {
	case len(c.Sites) > 1:
		for _, g := range planner.Groups(total) { // the smallest f has the most to spare
			if g.F() == or(c.F, max(1, g.F())) && g.K() == or(c.K, g.K()) {
				return g, c.Sites, nil
			}
		}
		return group.Group{}, nil, fmt.Errorf("--sites %s: %d replicas do not satisfy n = 3f+2k+1 for this f and k; "+
			"add a replica, or change --f", joined(c.Sites, ","), total)
	case c.K == nil:
		g, l, err := planner.ForSites(or(c.F, 1), total)
		if err != nil {
			err = fmt.Errorf("--sites %d: %w", total, err)
		}
		return g, l, err
	}
	g, err := group.New(or(c.F, 1), *c.K)
	switch {
	case err != nil:
		return g, nil, fmt.Errorf("--f, --k: %w", err)
	case g.N() < total:
		return g, nil, fmt.Errorf("--sites %d: there are only %d replicas; use fewer sites or a larger --k",
			total, g.N())
	}
	return g, planner.Spread(g, total), nil
}

// joined is a list of numbers in a row.
func joined(list []int, by string) string {
	text := make([]string, len(list))
	for i, n := range list {
		text[i] = fmt.Sprint(n)
	}
	return strings.Join(text, by)
}

// print writes the answer and the table for people.
func (r *sitesReport) print(w io.Writer) error {
	a := &r.Answer
	verdict := "survive"
	if !a.Survives {
		verdict = "do not survive"
	}
	fmt.Fprintf(w, "%d replicas as %s (f = %d, k = %d) %s everything at once: "+
		"a lost site, %d compromised, 1 recovering.\n\n", a.N, joined(a.Sites, "+"), a.F, a.K, verdict, a.F)
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, c := range a.Cases {
		var what []string
		if c.Site {
			what = append(what, "a site lost")
		}
		if c.Compromised > 0 {
			what = append(what, fmt.Sprintf("%d compromised", c.Compromised))
		}
		if c.Recovering > 0 {
			what = append(what, fmt.Sprintf("%d recovering", c.Recovering))
		}
		fmt.Fprintf(t, "  %s\t%s\n", strings.Join(what, ", "), yes(c.Survives))
	}
	fmt.Fprintf(t, "  a correct replica left at one of two control centres\t%s\n\n", yes(a.ControlCentres))
	for i, ids := range a.Replicas {
		fmt.Fprintf(t, "  site %d\tr%s\n", i+1, joined(ids, " r"))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	fmt.Fprint(w, "\nThe smallest groups that survive everything at once, with two control centres:\n\n")
	t = tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(t, "f\tsites\tn\tk\tlayout\tview changes\tsites a client reaches\t")
	for i := range r.Table {
		v := &r.Table[i]
		fmt.Fprintf(t, "%d\t%d\t%d\t%d\t%s\t%d\t%d\t\n", v.F, len(v.Sites), v.N, v.K, joined(v.Sites, "+"),
			v.ViewChanges, v.ClientSites)
	}
	return t.Flush()
}

func yes(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}
