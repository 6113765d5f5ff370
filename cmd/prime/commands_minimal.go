//go:build prime_minimal

package main

import "github.com/primebft/prime/cmd/internal/commandline"

// The commands for tests and experiments.
type (
	demoCmd       = commandline.Missing
	labCmd        = commandline.Missing
	benchCmd      = commandline.Missing
	simCmd        = commandline.Missing
	modelCmd      = commandline.Missing
	stallWatchCmd = commandline.Missing
)
