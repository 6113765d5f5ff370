package datadir

import (
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
)

// A program that embeds a replica ignores app.kind, so its node.toml usually names a built-in application. That
// application would replay the log, and its first checkpoint would replace the program's state. EmbeddedFile prevents
// this. It is a separate file because earlier releases drop unknown members when they rewrite ApplicationFile.
// ProcessFile does the same for an application at the socket, because a node.toml without app.kind selects echo.

// BuiltIn marks the applications of prime run, which include it as an anonymous field.
type BuiltIn struct{}

func (BuiltIn) builtIn() {}

// IsBuiltIn reports whether a is an application of prime run.
func IsBuiltIn(a app.Application) bool {
	_, ok := a.(interface{ builtIn() })
	return ok
}

// CheckApplication refuses a built-in application if the user's own application ran in the directory last.
func (d *Dir) CheckApplication(a app.Application) error {
	var marker, remedy string
	switch {
	case !IsBuiltIn(a):
		return nil
	case d.has(EmbeddedFile):
		marker, remedy = EmbeddedFile, "start the program that embeds the replica"
	case d.has(ProcessFile):
		marker, remedy = ProcessFile, `set it to "socket"`
	default:
		return nil
	}
	return &config.Problem{File: d.join(config.NodeFile), Field: "app.kind",
		What:   "a built-in application could erase the state of the program that last ran this replica",
		Remedy: remedy + "; to override this check and discard that state, remove " + d.join(marker)}
}

// RecordApplication records whether the application that is about to run is embedded or a separate process.
func (d *Dir) RecordApplication(a app.Application) error {
	if IsBuiltIn(a) {
		return nil // CheckApplication has found no marker
	}
	marker, other := EmbeddedFile, ProcessFile
	if delivery.IsProcess(a) {
		marker, other = other, marker
	}
	if !d.has(marker) {
		if err := d.Write(marker, nil); err != nil {
			return err
		}
	}
	return d.remove(other)
}
