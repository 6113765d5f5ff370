package simulate

import (
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"github.com/primebft/prime/internal/lab/chart"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/experiment"
)

// scaleSizes are the groups that --experiment scale measures by default, up to the largest that there can be.
var scaleSizes = []int{4, 7, 10, 13, 19, 31, group.MaxReplicas}

// scaleColumns are what the table of --experiment scale has for each group.
var scaleColumns = []struct {
	name, form string
	of         func(*experiment.Measurement) float64
}{
	{"updates/s", "%.0f", func(m *experiment.Measurement) float64 { return m.ThroughputPerS }},
	{"p50 ms", "%.1f", func(m *experiment.Measurement) float64 { return m.LatencyMS.P50 }},
	{"p99 ms", "%.1f", func(m *experiment.Measurement) float64 { return m.LatencyMS.P99 }},
	{"bytes/update", "%.0f", func(m *experiment.Measurement) float64 { return m.BytesPerUpdate }},
	{"messages/update", "%.2f", func(m *experiment.Measurement) float64 { return m.Messages }},
	{"signatures/update", "%.3f", func(m *experiment.Measurement) float64 { return m.Signatures }},
	{"verified/update", "%.2f", verified},
	{"ordinals/s", "%.0f", func(m *experiment.Measurement) float64 { return m.OrdinalsPerS }},
	{"processor %", "%.0f", func(m *experiment.Measurement) float64 { return 100 * slices.Max(m.Processor) }},
}

func verified(m *experiment.Measurement) float64 { return m.Verifications + m.ClientVerifications }

// printScale writes a table for people, with a row for each group and number of clients.
func printScale(w io.Writer, curves []curve) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprint(t, "n\tf\tclients\t")
	for _, c := range scaleColumns {
		fmt.Fprint(t, c.name, "\t")
	}
	fmt.Fprintln(t)
	for i := range curves {
		sizes, err := group.ForSize(curves[i].Replicas)
		if err != nil {
			return err
		}
		for k := range curves[i].Points {
			m := &curves[i].Points[k]
			fmt.Fprintf(t, "%d\t%d\t%d\t", sizes.N(), sizes.F(), m.Clients)
			for _, c := range scaleColumns {
				fmt.Fprintf(t, c.form+"\t", c.of(m))
			}
			fmt.Fprintln(t)
		}
	}
	return t.Flush()
}

// drawScale is the picture of what becomes of an update as the group grows, with a line for each number of clients.
func drawScale(curves []curve) *chart.Chart {
	c := &chart.Chart{
		Title: "lan: 0.1 ms, 1 Gbit/s, 512-byte updates", X: "replicas", LogX: true, Width: 720, Height: 760,
		Panels: []chart.Panel{
			{Y: "updates/s"}, {Y: "median latency ms"}, {Y: "bytes/update", LogY: true}, {Y: "signatures/update", LogY: true},
		},
	}
	for k := range curves[0].Points {
		add := func(panel int, name string, style chart.Style, of func(*experiment.Measurement) float64) {
			s := chart.Series{Name: name, Style: style, Colour: k}
			for i := range curves {
				s.Points = append(s.Points, chart.Point{X: float64(curves[i].Replicas), Y: of(&curves[i].Points[k])})
			}
			c.Panels[panel].Series = append(c.Panels[panel].Series, s)
		}
		clients := fmt.Sprintf("%d clients", curves[0].Points[k].Clients)
		add(0, clients, chart.Dotted, func(m *experiment.Measurement) float64 { return m.ThroughputPerS })
		add(1, "", chart.Dotted, func(m *experiment.Measurement) float64 { return m.LatencyMS.P50 })
		add(2, "", chart.Dotted, func(m *experiment.Measurement) float64 { return m.BytesPerUpdate })
		add(3, "verified", chart.Dotted, verified)
		add(3, "made", chart.Dashed, func(m *experiment.Measurement) float64 { return m.Signatures })
	}
	return c
}
