package reconfig

import (
	"bytes"
	"encoding/hex"
	"regexp"
	"strings"
)

// What fuzz tests call without files.
var (
	ParseOperators = parseOperators
	ParseDecision  = parseDecision
)

// MaxCluster is how large a cluster.toml may be.
const MaxCluster = maxCluster

// Shrink lets a chain keep the changes that began epochs in fewer bytes.
func Shrink(c *Chain, bytes int) { c.room = bytes }

// Outside is a document without the next configuration, as a voter first reads it.
func Outside(text []byte) (*Document, error) { return parseOutside(text) }

// Rehashed corrects begun_by in the text of a modified document, as its author or an attacker can.
func Rehashed(text []byte) []byte {
	d, err := parseOutside(text)
	written := regexp.MustCompile(`begun_by = \\"(\w+)`).FindSubmatch(text)
	if err != nil || written == nil {
		return text
	}
	digest := hashChange(d.Change, strings.Replace(d.next, string(written[1]), hex.EncodeToString(placeholder[:]), 1))
	return bytes.Replace(text, written[1], hex.AppendEncode(nil, digest[:]), 1)
}
