//go:build !prime_minimal

package main

import (
	"context"
	"encoding/binary"

	"github.com/primebft/prime/cmd/internal/inject"
	"github.com/primebft/prime/internal/lab/scenario"
	"github.com/primebft/prime/internal/lab/transport/emulate"
	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/transport"
	"github.com/primebft/prime/transport/overlay"
	"github.com/primebft/prime/transport/overlay/daemon"
)

// runDaemon runs the node, with the emulated links and injected faults that --wan and --puppet ask for.
func (c *overlayCmd) runDaemon(g *globals, options daemon.Options) error {
	var faults *inject.Node
	if c.Puppet {
		faults = inject.NewNode(g.out)
		defer faults.Notes.Close()
		ctx, end := context.WithCancel(g.ctx)
		g.ctx = ctx
		go func() {
			defer end() // prime lab has closed standard input
			scenario.Obey(g.in, faults.CarryOut, faults.Notes)
		}()
		ready := options.Ready
		options.Ready = func(n *overlay.Node) {
			faults.Runs(n)
			ready(n)
		}
	}
	options.Prepare = func(o *overlay.NodeOptions) (err error) {
		o.Wrap, err = c.emulated(o.Topology, o.Self)
		if faults != nil {
			faults.Attach(o)
		}
		return err
	}
	return daemon.Run(g.ctx, options)
}

// wrapper puts a transport around another one.
type wrapper = func(transport.Transport) (transport.Transport, error)

// emulated puts emulated links below the node, if that was asked for.
func (c *overlayCmd) emulated(t *topology.Topology, self int) (wrapper, error) {
	last := 0
	for _, n := range t.Nodes {
		last = max(last, n.ID)
	}
	o := emulate.Options{Self: self, Replicas: last, Seed: binary.LittleEndian.Uint64(t.Network[:])}
	if c.WAN == "topology" {
		return func(links transport.Transport) (transport.Transport, error) { return asPlanned(links, t, o) }, nil
	}
	p, err := inject.WANFlag{WAN: c.WAN}.WANProfile(max(2, last))
	if p == nil || err != nil {
		return nil, err
	}
	return func(links transport.Transport) (transport.Transport, error) { return emulate.Wrap(links, *p, o) }, nil
}

// asPlanned gives links the latencies and rates of the topology.
func asPlanned(links transport.Transport, t *topology.Topology, o emulate.Options) (transport.Transport, error) {
	e, err := emulate.Wrap(links, wan.Profile{}, o)
	if err != nil {
		return nil, err
	}
	for _, id := range t.Neighbours(o.Self) {
		l := t.Link(o.Self, id)
		if err := e.Set(o.Self, id, wan.Link{Delay: l.Least, Rate: wan.Rate{Bits: l.Rate}}); err != nil {
			return nil, err
		}
	}
	return e, nil
}
