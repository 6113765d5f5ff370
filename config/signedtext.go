package config

import (
	"bytes"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"

	"github.com/primebft/prime/internal/sys/textfile"
)

// Releases up to 1.8.0 repaired the cluster.toml of a document like a file that a user had edited. A Byzantine replica
// may have signed such a text for its key rotation. All replicas must read the same configuration from it, also from
// their stored documents, so these rules are frozen.
const (
	doubleQuotes = "\"“”„‟«»″＂"
	singleQuotes = "'‘’‚‛′＇"
	oddBlanks    = "\u00a0\u2007\u202f\u3000\u200b\u200c\u200d\u2060\ufeff"
)

// ParseSigned is ParseCluster for the text that a signed reconfiguration contains, which is valid UTF-8. It accepts the
// same texts as 1.8.0.
func ParseSigned(file string, data []byte) (Cluster, error) {
	d, err := parseWith(file, data, signedTOML)
	if err != nil {
		return Cluster{}, err
	}
	c := d.cluster(replicaSettings)
	d.check(c.Validate())
	return c, join(d.problems)
}

// signedTOML returns the TOML that the signed text of a configuration stands for.
func signedTOML(text []byte) (out []byte) {
	if len(text) >= 2 && (text[0] == 0) != (text[1] == 0) {
		order := unicode.Endianness(text[0] != 0) // true is little-endian
		text, _ = unicode.UTF16(order, unicode.IgnoreBOM).NewDecoder().Bytes(text)
		text = append([]byte("\ufeff"), text...) // Text removes only this mark
	}
	text = textfile.Text(text)
	if bytes.Contains(text, []byte(`"""`)) || bytes.Contains(text, []byte(`'''`)) {
		return text
	}
	for line := range strings.Lines(string(text)) {
		out = appendStraightened(out, line)
	}
	return out
}

// appendStraightened appends a line with straight quotes around its strings, and plain blanks between its words.
func appendStraightened(out []byte, line string) []byte {
	for line != "" {
		r, size := utf8.DecodeRuneInString(line)
		quotes := doubleQuotes
		if strings.ContainsRune(singleQuotes, r) {
			quotes = singleQuotes
		}
		switch rest := line[size:]; {
		case r == '#':
			return append(out, line...)
		case strings.ContainsRune(oddBlanks, r):
			out, line = append(out, ' '), rest
		case !strings.ContainsRune(quotes, r):
			out, line = append(out, line[:size]...), rest
		default:
			end := closingQuote(rest, quotes, r == rune(quotes[0]))
			if end < 0 {
				return append(append(out, quotes[0]), rest...)
			}
			_, size = utf8.DecodeRuneInString(rest[end:])
			out, line = append(append(append(out, quotes[0]), rest[:end]...), quotes[0]), rest[end+size:]
		}
	}
	return out
}

// closingQuote returns the end of a string, or -1. One that began with a straight quote prefers to end at another.
func closingQuote(rest, quotes string, straight bool) int {
	end := -1
	for i := 0; i < len(rest); {
		r, size := utf8.DecodeRuneInString(rest[i:])
		switch {
		case r == '\\' && quotes == doubleQuotes:
			size++
		case r == rune(quotes[0]), !straight && strings.ContainsRune(quotes, r):
			return i
		case end < 0 && strings.ContainsRune(quotes, r):
			end = i
		}
		i += size
	}
	return end
}
