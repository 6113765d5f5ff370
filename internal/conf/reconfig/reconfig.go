// Package reconfig has the documents that change a running cluster. An epoch of a cluster is one configuration, and a
// change ends it and begins the next one. Operators sign a Document, replicas of the running epoch vote for it, and the
// votes of a quorum are a Decision, which the cluster orders like any update. A Ballot finds it there, at every replica
// alike. A Chain is the changes that a replica keeps.
//
// Nothing here knows the network, a clock or the rest of a replica.
package reconfig

import (
	"encoding/hex"
	"fmt"

	"github.com/primebft/prime/config"
)

// fault is one thing that is wrong: the field, what is wrong with it, and what to do.
func fault(field, remedy, format string, args ...any) error {
	return &config.Problem{Field: field, What: fmt.Sprintf(format, args...), Remedy: remedy}
}

// element is the name of the i-th item of a list, from 1.
func element(list string, i int) string { return fmt.Sprintf("%s[%d]", list, i) }

// unhex reads exactly size bytes.
func unhex(field, text string, size int) ([]byte, error) {
	b, err := hex.DecodeString(text)
	if err != nil || len(b) != size {
		return nil, fault(field, fmt.Sprintf("write %d hexadecimal digits", 2*size), "%q is not valid", short(text))
	}
	return b, nil
}

// short cuts what somebody else wrote to a length that a message can hold.
func short(s string) string {
	const most = 80
	if r := []rune(s[:min(len(s), 4*most)]); len(r) > most {
		return string(r[:most]) + "…"
	}
	return s
}

// ByOperators reports whether the change is an ordinary or forced reconfiguration, whose whole text operators sign.
func (d *Document) ByOperators() bool { return d.Change.Renewal == nil && d.Change.Reset == nil }
