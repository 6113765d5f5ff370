package main

import (
	"github.com/alecthomas/kong"

	"github.com/primebft/prime/cmd/internal/manual"
)

// manpagesCmd is prime manpages, which makes what packages have beside the program.
type manpagesCmd struct{ manual.Files }

// Run writes the manual pages and the completion scripts.
func (c *manpagesCmd) Run(k *kong.Kong) error {
	return c.Write(k.Model.Node, "prime submit: the outcome is unknown, and the update may still be "+
		"executed.")
}
