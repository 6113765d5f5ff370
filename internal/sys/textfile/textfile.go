// Package textfile reads text as people save it: in UTF-16 or with a byte order mark, with the line ends of any system,
// with quotes and blanks that a word processor put there. Every file that a user writes goes through it. What it
// returns has the lines of the file, so that messages can name them.
package textfile

import (
	"bytes"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Quotes of word processors and of other languages' keyboards.
const (
	double = "“”„‟«»″＂"
	single = "‘’‚‛′＇"
)

// Text is a file's text in UTF-8, without a mark at its start, and with line feeds as line ends. Bytes of other
// encodings stay as they are: nothing says which they are.
func Text(data []byte) []byte {
	decoder := unicode.BOMOverride(encoding.Nop.NewDecoder())
	if len(data) >= 2 && (data[0] == 0) != (data[1] == 0) { // UTF-16 without a mark: text begins with an ASCII character
		order := unicode.LittleEndian
		if data[0] == 0 {
			order = unicode.BigEndian
		}
		decoder = unicode.UTF16(order, unicode.IgnoreBOM).NewDecoder()
	}
	if decoded, _, err := transform.Bytes(decoder, data); err == nil {
		data = decoded
	}
	data = bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n"))
	return bytes.ReplaceAll(data, []byte("\r"), []byte("\n"))
}

// Words is the text of a list or a script, in which neither quotes nor what follows a # mean anything: without them.
func Words(data []byte) string {
	var b strings.Builder
	for line := range strings.Lines(string(Text(data))) {
		content, _, commented := strings.Cut(line, "#")
		for _, r := range content {
			if !strings.ContainsRune(`"'`+double+single, r) {
				b.WriteRune(blank(r))
			}
		}
		if commented && strings.HasSuffix(line, "\n") {
			b.WriteByte('\n')
		}
	}
	return b.String()
}

// Settings is the text of a TOML file, with straight quotes around its strings and plain blanks between its words. What
// is inside strings stays as it is, and comments may be in any encoding.
func Settings(data []byte) []byte {
	data = Text(data)
	if bytes.Contains(data, []byte(`"""`)) || bytes.Contains(data, []byte(`'''`)) {
		return data // strings of many lines: a comment or a quote cannot be told by its line
	}
	out := make([]byte, 0, len(data))
	for line := range bytes.Lines(data) {
		out = straighten(out, line)
	}
	return out
}

// straighten appends a line of TOML.
func straighten(out, line []byte) []byte {
	for len(line) > 0 {
		r, size := utf8.DecodeRune(line)
		quote := byte(0)
		switch {
		case r == '#':
			return append(out, bytes.ToValidUTF8(line, []byte("?"))...)
		case r == '"', strings.ContainsRune(double, r):
			quote = '"'
		case r == '\'', strings.ContainsRune(single, r):
			quote = '\''
		case r == utf8.RuneError && size == 1:
			out, line = append(out, line[0]), line[1:]
			continue
		default:
			out, line = utf8.AppendRune(out, blank(r)), line[size:]
			continue
		}
		inside, after := line[size:], 0
		length := closing(inside, quote, r == rune(quote))
		if length < 0 { // it is not closed: the parser says so
			return append(append(out, quote), inside...)
		}
		_, after = utf8.DecodeRune(inside[length:])
		out = append(append(append(out, quote), inside[:length]...), quote)
		line = inside[length+after:]
	}
	return out
}

// closing is where a string ends: at a straight quote if it began with one and has another, else at the first quote of
// its sort; -1 if it does not end.
func closing(inside []byte, quote byte, straight bool) int {
	end := -1
	for i := 0; i < len(inside); {
		r, size := utf8.DecodeRune(inside[i:])
		switch {
		case r == '\\' && quote == '"':
			size++
		case r == rune(quote):
			if straight || end < 0 {
				return i
			}
			return end
		case end < 0 && (quote == '"' && strings.ContainsRune(double, r) || quote == '\'' && strings.ContainsRune(single, r)):
			if end = i; !straight {
				return end
			}
		}
		i += size
	}
	return end
}

// blank is a space for every character that looks like one, or like nothing.
func blank(r rune) rune {
	if strings.ContainsRune("\u00a0\u2007\u202f\u3000\u200b\u200c\u200d\u2060\ufeff", r) {
		return ' '
	}
	return r
}
