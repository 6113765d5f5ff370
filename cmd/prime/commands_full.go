//go:build !prime_minimal

package main

import (
	"github.com/primebft/prime/cmd/prime/internal/bench"
	"github.com/primebft/prime/cmd/prime/internal/demo"
	"github.com/primebft/prime/cmd/prime/internal/lab"
	"github.com/primebft/prime/cmd/prime/internal/load"
	"github.com/primebft/prime/cmd/prime/internal/planning"
	"github.com/primebft/prime/cmd/prime/internal/simulate"
)

// The commands for tests and experiments.
type (
	demoCmd       = demo.Command
	labCmd        = lab.Command
	benchCmd      = bench.Command
	simCmd        = simulate.Command
	modelCmd      = planning.Command
	stallWatchCmd = load.StallWatch
)
