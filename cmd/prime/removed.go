package main

import (
	"errors"
	"fmt"

	"github.com/primebft/prime/config"
)

// rulesFlag is the hidden flag --rules of the commands that create a cluster. Scripts may name the only version that a
// new cluster can have.
type rulesFlag int

// Validate is called by the parser if the flag is given.
func (r rulesFlag) Validate() error {
	if r != config.NewestRules {
		return fmt.Errorf("a new cluster always has protocol version %d, because earlier ones have known weaknesses; "+
			"omit the flag, and rebuild programs of 1.5.0 or earlier", config.NewestRules)
	}
	return nil
}

// configExportCmd is the hidden prime config export, which only names its replacement.
type configExportCmd struct {
	Args []string `arg:"" optional:""`
}

// Run refuses.
func (*configExportCmd) Run() error {
	return usageError(errors.New("config export: the command was removed; give the client a copy of cluster.toml, " +
		"and rebuild it if it is of 1.5.0 or earlier"))
}
