// Package textfiletest alters text files for the tests of their parsers.
package textfiletest

import (
	"bytes"
	"encoding/json"
	"iter"
	"regexp"
	"slices"
	"strings"
)

var key = regexp.MustCompile(`[{,]\s*"([a-z_]+)":`)

// Ambiguous yields variants of a JSON text that json.Unmarshal decodes to the same values and other readers may not,
// each with the name that an error must contain. Every key, at any depth, is written in upper case, preceded by a
// duplicate, and preceded by an unknown field.
func Ambiguous(text []byte) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		for _, at := range key.FindAllSubmatchIndex(text, -1) {
			before, name, after := text[:at[2]], text[at[2]:at[3]], text[at[3]:]
			var value json.RawMessage
			_ = json.NewDecoder(bytes.NewReader(text[at[1]:])).Decode(&value) // the text is valid
			if !yield(strings.ToUpper(string(name)), slices.Concat(before, bytes.ToUpper(name), after)) ||
				!yield(string(name), slices.Concat(before, name, []byte(`":`), value, []byte(`,"`), name, after)) ||
				!yield("extra", slices.Concat(before, []byte(`extra":1,"`), name, after)) {
				return
			}
		}
	}
}
