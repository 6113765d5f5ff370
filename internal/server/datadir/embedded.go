package datadir

import (
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
)

// A program that embeds a replica ignores app.kind, so its node.toml usually names a built-in application. That
// application would replay the log, and its first checkpoint would replace the program's state. EmbeddedFile prevents
// this. It is a separate file because earlier releases drop unknown members when they rewrite ApplicationFile.

// BuiltIn marks the applications of prime run, which include it as an anonymous field.
type BuiltIn struct{}

func (BuiltIn) builtIn() {}

// IsBuiltIn reports whether a is an application of prime run.
func IsBuiltIn(a app.Application) bool {
	_, ok := a.(interface{ builtIn() })
	return ok
}

// CheckEmbedded refuses a built-in application if an embedding program ran the directory last.
func (d *Dir) CheckEmbedded(a app.Application) error {
	if !IsBuiltIn(a) || !d.has(EmbeddedFile) {
		return nil
	}
	return &config.Problem{File: d.join(config.NodeFile), Field: "app.kind",
		What: "a built-in application could erase the state of the program that last ran this replica",
		Remedy: "start the program that embeds the replica; to override this check and discard that state, remove " +
			d.join(EmbeddedFile)}
}

// RecordEmbedded records whether the application that is about to run belongs to an embedding program.
func (d *Dir) RecordEmbedded(a app.Application) error {
	switch {
	case IsBuiltIn(a) || delivery.IsProcess(a):
		return d.remove(EmbeddedFile)
	case d.has(EmbeddedFile):
		return nil
	}
	return d.Write(EmbeddedFile, nil)
}
