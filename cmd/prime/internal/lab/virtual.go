package lab

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/internal/lab/scenario"
	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
	"github.com/primebft/prime/internal/lab/transport/hostile"
	"github.com/primebft/prime/internal/lab/transport/virtual"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/experiment"
)

// Times of a run in virtual time.
const (
	virtualWarmUp  = 2 * time.Second
	virtualMeasure = 10 * time.Second // as it is always the same, more says little more
)

// virtual tries what the script leads to in virtual time: the same topology, replicas, load and trouble, with a
// processor for every replica. All events have happened when the measured time begins, and a replica that is
// started again is away all the time.
func (c *Command) virtual(sizes group.Group, events []scenario.Event) (*scenario.SteadyReport, error) {
	e := experiment.PaperExperiment(sizes.N(), sizes.N())
	e.Group, e.Payload = sizes, c.Payload
	e.Every = time.Duration(float64(sizes.N()) / c.Rate * float64(time.Second))
	e.WarmUp, e.Measure = virtualWarmUp, virtualMeasure
	e.Overlay = &experiment.Overlay{Topology: c.network.top, Paths: 2}
	var trouble []func(*virtual.Network) error
	for i := range events {
		absent, do, err := inVirtual(&events[i])
		if err != nil {
			return nil, err
		}
		e.Overlay.Absent = append(e.Overlay.Absent, absent...)
		trouble = append(trouble, do)
	}
	var failed error
	e.Overlay.Trouble = func(n *virtual.Network) {
		for _, do := range trouble {
			failed = errors.Join(failed, do(n))
		}
	}
	m, err := e.Run()
	if err = errors.Join(err, failed); err != nil {
		return nil, err
	}
	l := m.LatencyMS
	return &scenario.SteadyReport{Updates: uint64(m.ThroughputPerS*e.Measure.Seconds() + 0.5), MeanMS: l.Mean,
		P50MS: l.P50,
		P90MS: l.P90, P99MS: l.P99, P998MS: l.P998, MaxMS: l.Max}, nil
}

// inVirtual is what an event does there: replicas that are away, and a change of the network.
func inVirtual(e *scenario.Event) (absent []int, do func(*virtual.Network) error, err error) {
	nothing := func(*virtual.Network) error { return nil }
	switch {
	case len(e.Apart) > 0:
		return nil, func(n *virtual.Network) error { return cutApart(n, e.Apart) }, nil
	case e.Verb == scenario.Attack && len(e.Nodes) > 0 && e.What != scenario.NoAttack:
		b, err := hostile.Parse(e.What, 1)
		if err == nil && b.Sends != nil {
			return nil, func(n *virtual.Network) error {
				for _, id := range e.Nodes {
					n.Compromise(id, b.Sends)
				}
				return nil
			}, nil
		}
	case e.Verb == scenario.Kill && len(e.Nodes) > 0:
		return nil, func(n *virtual.Network) error {
			for _, id := range e.Nodes {
				n.Stop(id)
			}
			return nil
		}, nil
	case (e.Verb == scenario.Kill || e.Verb == scenario.Restart) && !slices.ContainsFunc(e.Who,
		func(t scenario.Target) bool { return t.ID == 0 }):
		for _, t := range e.Who {
			absent = append(absent, t.ID)
		}
		if len(absent) > 0 {
			return absent, nothing, nil
		}
	}
	return nil, nil, commandline.UsageError(fmt.Errorf("--virtual: %q cannot be simulated; supported events are site "+
		"partitions, attacks on nodes except flood and lie, and kill and restart of nodes and numbered replicas", e.Text))
}

// cutApart cuts all links between groups of nodes.
func cutApart(n *virtual.Network, sides [][]int) error {
	for i, side := range sides {
		for j, other := range sides {
			for _, from := range side {
				for _, to := range n.Relay(from).Neighbours() {
					if i == j || !slices.Contains(other, to) {
						continue
					}
					if err := n.SetLink(from, to, func(l *wan.Link) { l.Down = true }); err != nil {
						return err
					}
				}
			}
		}
	}
	return nil
}
