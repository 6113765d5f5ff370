package experiment

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/cpu"
	"github.com/primebft/prime/internal/sim/simtest"
	"github.com/primebft/prime/internal/sys/figures"
)

// TestManualFigures checks the tables of the experiments page, or writes them with -rewrite (make figures).
// The large ones need PRIME_EVERY_SIZE.
//
//make:sizes
func TestManualFigures(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	const file = "../../../docs/internals/experiments.md"
	for _, c := range []struct {
		name  string
		large bool
		build func(*testing.T) table
	}{
		{"costs", false, costTable}, {"wan", true, wanTable}, {"lan", true, lanTable}, {"scale", true, scaleTable},
		{"selective", true, selectiveTable}, {"recovery", true, recoveryTable}, {"overlay", false, overlayTable},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.large && os.Getenv("PRIME_EVERY_SIZE") == "" {
				t.Skip("large experiments: make sizes runs them")
			}
			want := "\n" + c.build(t).String() + "\n"
			page, err := os.ReadFile(file)
			begin, end := "<!-- make figures: "+c.name+" -->\n", "<!-- end -->\n"
			before, rest, _ := strings.Cut(string(page), begin)
			got, after, found := strings.Cut(rest, end)
			switch {
			case !found:
				t.Fatalf("%s lacks the lines %q and %q (%v)", file, begin, end, err)
			case *rewrite:
				if err := os.WriteFile(file, []byte(before+begin+want+end+after), 0o644); err != nil {
					t.Fatal(err)
				}
			case got != want:
				t.Errorf("%s is out of date; run make figures. It has\n%s\nand the simulation gives\n%s", file, got, want)
			}
		})
	}
}

// table is a heading and its rows.
type table [][]any

// String returns the table in Markdown, with whole numbers.
func (rows table) String() string {
	var b strings.Builder
	for i, row := range rows {
		for _, cell := range row {
			switch x := cell.(type) {
			case float64:
				cell = figures.Thousands(x)
			case int:
				cell = figures.Thousands(float64(x))
			}
			fmt.Fprintf(&b, "| %v ", cell)
		}
		if b.WriteString("|\n"); i == 0 {
			b.WriteString("|---" + strings.Repeat("|--:", len(row)-1) + "|\n")
		}
	}
	return b.String()
}

func figuresOf(t *testing.T, e Experiment) Measurement {
	t.Helper()
	m, err := e.Run()
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func costTable(*testing.T) table {
	c := cpu.DefaultCosts()
	return table{
		{"sign", "verify a replica", "verify a client", "message", "hash 1 KiB", "protocol step", "execute an update"},
		{c.Sign, c.VerifyReplica, c.Verify, c.Frame, c.Hash, c.Step, c.Execute},
	}
}

// attackTable has a row for each experiment, without faults and under both attacks of the paper.
func attackTable(t *testing.T, experiments ...Experiment) table {
	rows := table{{"n", "clients", "updates/s", "mean ms", "slow leader: updates/s", "mean ms",
		"combined attack: updates/s", "mean ms"}}
	for _, e := range experiments {
		row := []any{e.Replicas, e.Clients}
		for i, faults := range [][]string{nil, nil, {"reconciliation"}} {
			e.Attack, e.Faults = i > 0, faults
			m := figuresOf(t, e)
			row = append(row, m.ThroughputPerS, m.LatencyMS.Mean)
		}
		rows = append(rows, row)
	}
	return rows
}

func selectiveTable(t *testing.T) table {
	few, four, seven := PaperExperiment(4, 20), PaperExperiment(4, 600), PaperExperiment(7, 600)
	few.selective, four.selective, seven.selective = true, true, true
	return attackTable(t, few, four, seven)
}

func wanTable(t *testing.T) table {
	return attackTable(t, PaperExperiment(4, 20), PaperExperiment(4, 600), PaperExperiment(4, 2400),
		PaperExperiment(7, 600), PaperExperiment(7, 2400))
}

func lanTable(t *testing.T) table {
	return attackTable(t, LANExperiment(4, 100), LANExperiment(4, 2400))
}

func scaleTable(t *testing.T) table {
	rows := table{{"n"}, {"updates/s"}, {"p50 ms"}, {"bytes/update"}}
	for _, n := range []int{4, 7, 13, 19, 31, 64} {
		m := figuresOf(t, ScaleExperiment(n, 1000))
		for i, cell := range []any{n, m.ThroughputPerS, m.LatencyMS.P50, m.BytesPerUpdate} {
			rows[i] = append(rows[i], cell)
		}
	}
	return rows
}

func recoveryTable(t *testing.T) table {
	lan, wide := away(t, "lan", config.LAN(), 1, 30*time.Second), away(t, "us-wide", config.WAN(), 60, 30*time.Second)
	return table{{"network", "clients", "ordinals missed", "time to catch up"},
		{"LAN", 1, int(lan.ordinals), lan.took}, {"WAN", 60, int(wide.ordinals), wide.took}}
}

func overlayTable(t *testing.T) table {
	rows := table{{"site that is cut off", "mean ms", "p99.8 ms", "longest ms"}}
	for _, c := range [][2]string{{"none", ""}, {"not the leader's", "s3"}, {"the leader's", "s1"}} {
		l := figuresOf(t, fourSiteExperiment(t, c[1])).LatencyMS
		rows = append(rows, []any{c[0], l.Mean, l.P998, l.Max})
	}
	return rows
}
