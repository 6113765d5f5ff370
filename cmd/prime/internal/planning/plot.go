package planning

import (
	"fmt"

	"github.com/primebft/prime/internal/lab/chart"
	"github.com/primebft/prime/internal/ops/planner"
	"github.com/primebft/prime/internal/proto/group"
)

// draw draws the figures of the paper: how strong replicas have to be, over rejuvenations a day, in
// groups without replicas to spare, and in groups with some. Where the user says how strong they are, the
// answer is a dot.
func draw(asked planner.System, what unknown, answer *system, correct float64) *chart.Chart {
	picture := &chart.Chart{
		Title: fmt.Sprintf("Strength that replicas need for the system to stay correct for %s years "+
			"with a probability of %g", amount(asked.Years), correct),
		X: "rejuvenations a day", LogX: true, Width: 720, Height: 560,
	}
	for _, k := range []int{0, max(1, answer.K)} {
		panel := chart.Panel{Y: fmt.Sprintf("strength (probability a year), k = %d", k), From: 0, To: 1}
		for f := 1; f <= 5; f++ {
			sizes, err := group.New(f, k)
			if err != nil {
				break
			}
			name := fmt.Sprintf("%d replicas, f = %d", sizes.N(), f)
			curve := chart.Series{Name: name, Style: chart.Dotted, Colour: f - 1}
			for _, rate := range usualRates() {
				s := asked
				s.Group, s.PerDay = sizes, rate
				if strength, err := s.LeastStrength(correct); err == nil {
					curve.Points = append(curve.Points, chart.Point{X: rate, Y: strength})
				}
			}
			panel.Series = append(panel.Series, curve)
		}
		if what != byStrength && answer.K == k {
			panel.Series = append(panel.Series, chart.Series{
				Name: fmt.Sprintf("asked: f = %d", answer.F), Style: chart.Dotted, Colour: 6,
				Points: []chart.Point{{X: answer.Rejuvenations, Y: answer.Strength}},
			})
		}
		picture.Panels = append(picture.Panels, panel)
	}
	return picture
}
