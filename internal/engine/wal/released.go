//go:build !prime_minimal

package wal

import (
	"encoding/json"

	"github.com/primebft/prime/internal/compat/release1"
	"github.com/primebft/prime/internal/compat/release2"
	"github.com/primebft/prime/internal/core"
)

// All JSON of a log is written here. A cluster with rules 1 can go back to releases 1 and 2 (docs/operate/upgrade.md),
// which
// refuse a field that they do not know: its logs are written from the types of release 1. They are read into today's,
// which also know the fields that other versions have put there.

// writtenForRelease1 reports whether release 1 must be able to read a log with this number of behaviour.
func writtenForRelease1(behaviour uint32) bool { return behaviour == release1.Behaviour }

// text is what a log or an image begins with.
func (o opening) text() []byte {
	if o.Behaviour == release1.Behaviour {
		return marshal(release1.LoggedBegan(o.Wall, o.Seed, o.Limits, o.Timing))
	}
	return marshal(o)
}

// resumedText is r in a log without facts.
func (w *Writer) resumedText(r *core.Resumed) []byte {
	if w.Behaviour == release2.Behaviour { // the simulator writes such logs, to upgrade from them
		return marshal(release2.LoggedResumed(r))
	}
	return marshal(release1.LoggedResumed(r))
}

func marshal(numbers any) []byte {
	text, _ := json.Marshal(numbers) // cannot fail
	return text
}
