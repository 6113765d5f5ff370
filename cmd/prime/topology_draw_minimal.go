//go:build prime_minimal

package main

import (
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/sys/build"
)

func (*topologyShowCmd) save(*topology.Topology) error {
	return usageError(build.Missing("drawing a topology (--out)"))
}
