//go:build prime_minimal

package main

import "github.com/primebft/prime/cmd/internal/commandline"

type localCmd = commandline.Missing
