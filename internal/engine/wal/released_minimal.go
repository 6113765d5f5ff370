//go:build prime_minimal

package wal

import (
	"encoding/json"

	"github.com/primebft/prime/internal/core"
)

// The minimal build never writes a log in the format of release 1 or 2: rules.Of refuses their protocol versions.

func writtenForRelease1(uint32) bool { return false }

// text is the JSON with which a log or an image begins.
func (o opening) text() []byte {
	text, _ := json.Marshal(o) // cannot fail
	return text
}

func (*Writer) resumedText(*core.Resumed) []byte {
	panic("wal: the minimal build cannot write a log in the format of release 1 or 2")
}
