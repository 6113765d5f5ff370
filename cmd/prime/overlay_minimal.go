//go:build prime_minimal

package main

import "github.com/primebft/prime/transport/overlay/daemon"

// runDaemon runs the node. Run has refused --wan and --puppet.
func (*overlayCmd) runDaemon(g *globals, options daemon.Options) error {
	return daemon.Run(g.ctx, options)
}
