//go:build !prime_minimal

package main

import (
	"errors"
	"fmt"

	"github.com/primebft/prime/internal/lab/chart"
	"github.com/primebft/prime/internal/net/topology"
)

// save draws a topology to the file that --out names.
func (c *topologyShowCmd) save(t *topology.Topology) error {
	figure, err := c.draw(t)
	if err != nil {
		return err
	}
	if err := figure.Save(c.Out); err != nil {
		return usageError(err)
	}
	return nil
}

// draw makes the figure of a topology, with a way if one is asked for.
func (c *topologyShowCmd) draw(t *topology.Topology) (*chart.Network, error) {
	figure := &chart.Network{Title: "Network " + t.Name,
		Notes: []string{fmt.Sprintf("serial %d; links are labelled with their minimum weight", t.Serial)}}
	for _, s := range t.Sites {
		figure.Sites = append(figure.Sites,
			chart.Place{Name: s.Name, Note: replicaNames(s.Replicas), Nodes: t.NodesOf(s.Name)})
	}
	for _, l := range t.Links {
		j := chart.Join{From: l.A, To: l.B, Colour: -1}
		if t.Node(l.A).Site != t.Node(l.B).Site {
			j.Label = l.Least.String()
		}
		figure.Links = append(figure.Links, j)
	}
	if len(c.Way) == 0 {
		return figure, nil
	}
	if len(c.Way) != 2 || c.Way[0] == c.Way[1] || c.Paths < 1 {
		return nil, usageError(errors.New("--way, --paths: specify two sites, such as site-1,site-3, and at least 1 path"))
	}
	for _, name := range c.Way {
		if t.Site(name) == nil {
			return nil, usageError(fmt.Errorf("--way: there is no site %q; specify two sites of the topology", name))
		}
	}
	way, paths := t.Graph().Paths(t.NodesOf(c.Way[0]), t.NodesOf(c.Way[1]), c.Paths)
	figure.Notes = append(figure.Notes, fmt.Sprintf("%d paths from %s to %s", paths, c.Way[0], c.Way[1]))
	for a, b := range way.Links() {
		figure.Links = append(figure.Links, chart.Join{From: a, To: b, Colour: 1, Strong: true, Arrow: true})
	}
	return figure, nil
}
