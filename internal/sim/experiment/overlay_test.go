package experiment

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/transport/virtual"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/simtest"
)

// TestOverlay: twelve replicas at four sites with two nodes each, 4 ms apart, and ten updates a second at each
// replica. With a site cut off, a node that swallows everything and a replica that is away, the others execute
// every update within 200 ms; if it is the leader's site, as soon as there is another one.
func TestOverlay(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	if simtest.UnderRace {
		t.Skip("a world has one goroutine")
	}
	for _, c := range []struct {
		name, cut string
		away      group.Set
		within    time.Duration
		views     uint64
	}{
		{"nothing happens", "", 0, 200 * time.Millisecond, 1},
		{"a site is cut off", "s3", group.SetOf(3, 7, 11, 8), 200 * time.Millisecond, 1},
		{"the leader's site is cut off", "s1", group.SetOf(1, 5, 9, 8), time.Second, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			e := fourSiteExperiment(t, c.cut)
			x, err := e.trial()
			if err != nil {
				t.Fatal(err)
			}
			m, err := x.measure()
			if err != nil {
				t.Fatal(err)
			}
			l := slices.Sorted(slices.Values(x.tally.latencies))
			at := func(share float64) time.Duration {
				return l[int(share*float64(len(l)-1))].Round(100 * time.Microsecond)
			}
			t.Logf("%d updates: mean %.1f ms, half within %v, 90 %% %v, 99 %% %v, 99.8 %% %v, all %v", len(l),
				m.LatencyMS.Mean, at(0.5), at(0.9), at(0.99), at(0.998), at(1))
			if l[len(l)-1] > c.within || m.Views != c.views {
				t.Errorf("an update took %v; the replicas are in view %d", l[len(l)-1], m.Views)
			}
			for _, p := range x.clients {
				if stuck := x.now.Sub(p.since) > c.within; stuck != c.away.Has(p.home) {
					t.Errorf("the last update at %s is %v old", p.home, x.now.Sub(p.since))
				}
			}
		})
	}
}

// fourSiteExperiment is the experiment of TestOverlay. It has no faults if cut names no site.
func fourSiteExperiment(t *testing.T, cut string) Experiment {
	e := PaperExperiment(12, 12)
	e.Group = group.MustNew(1, 4)
	e.Every, e.WarmUp, e.Measure = 97*time.Millisecond, 2*time.Second, 5*time.Second
	p := topology.Plan{Name: "sim", Least: 4 * time.Millisecond}
	for s := range 4 {
		site := topology.PlannedSite{Name: fmt.Sprint("s", s+1), Replicas: []int{s + 1, s + 5, s + 9},
			Hosts: []string{fmt.Sprint("192.0.2.", 2*s+1), fmt.Sprint("192.0.2.", 2*s+2)}}
		for _, other := range p.Sites {
			both := [2]string{other.Name, site.Name}
			p.Between = append(p.Between, topology.Between{Sites: both, Least: p.Least, Rate: 100e6})
		}
		p.Sites = append(p.Sites, site)
	}
	top, _, err := p.Make()
	if err != nil {
		t.Fatal(err)
	}
	e.Overlay = &Overlay{Topology: top, Paths: 2}
	if cut != "" {
		e.Overlay.Absent = []int{8}
		e.Overlay.Trouble = func(n *virtual.Network) {
			if err := n.CutOff(cut, true); err != nil {
				t.Error(err)
			}
			n.Compromise(3, func(virtual.Frame) []virtual.Lie { return nil })
		}
	}
	return e
}
