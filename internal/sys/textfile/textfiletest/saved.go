package textfiletest

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

// way is a file as an editor has saved it. It may be refused only if it has a cause, which the error must name.
type way struct {
	name, text, cause string
	line              int // 0: any
}

func ways(text string) []way {
	in := func(e encoding.Encoding, s string) string {
		s, _ = e.NewEncoder().String(s) // these encodings have every character
		return s
	}
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	all := []way{
		{name: "byte order mark", text: "\ufeff" + text},
		{name: "CRLF", text: crlf},
		{name: "CR", text: strings.ReplaceAll(text, "\n", "\r")},
		{name: "trailing blanks", text: strings.ReplaceAll(text, "\n", " \t\n")},
		{name: "no last line end", text: strings.TrimSuffix(text, "\n")},
		{name: "UTF-16LE", text: in(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), crlf)},
		{name: "UTF-16BE", text: in(unicode.UTF16(unicode.BigEndian, unicode.UseBOM), text)},
		{"UTF-16LE without a mark", in(unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM), crlf), "UTF-8", 0},
		{"UTF-16BE without a mark", in(unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM), text), "UTF-8", 0},
		{"UTF-32", in(utf32.UTF32(utf32.LittleEndian, utf32.UseBOM), text), "UTF-8", 0},
	}
	lines := slices.Collect(strings.Lines(text))
	for i, line := range lines {
		for _, w := range []way{
			{name: "curly quotes", text: strings.Replace(line, `"`, "”", 2), cause: "curly"},
			{name: "no-break space", text: strings.Replace(line, " ", "\u00a0", 1), cause: "no-break space"},
			{name: "zero-width space", text: strings.Replace(line, " ", "\u200b ", 1), cause: "invisible"},
			{name: "Windows-1252", text: strings.Replace(line, "# ", "# \xfc", 1), cause: "UTF-8"},
		} {
			inString := strings.Contains(line, `\n`) && w.name == "Windows-1252" // a file inside JSON
			if w.text != line && !inString {
				w.text, w.line = strings.Join(lines[:i], "")+w.text+strings.Join(lines[i+1:], ""), i+1
				all = append(all, w)
			}
		}
	}
	return all
}

// Saved checks that read returns the same for a text however an editor has saved it, or else an error that names the
// cause and the line. Byte order marks and all line ends must be accepted.
func Saved[T any](t *testing.T, name, text string, read func(data []byte) (T, error)) {
	t.Helper()
	want, err := read([]byte(text))
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	for _, w := range ways(text) {
		got, err := read([]byte(w.text))
		line := regexp.MustCompile(fmt.Sprintf(`(:|line )%d: `, w.line))
		if w.line == 0 {
			line = regexp.MustCompile(`(:|line )\d+: `)
		}
		switch {
		case err == nil && !reflect.DeepEqual(got, want):
			t.Errorf("%s, %s in line %d: misread as %.200v", name, w.name, w.line, got)
		case err != nil && (w.cause == "" || !strings.Contains(err.Error(), w.cause) || !line.MatchString(err.Error())):
			t.Errorf("%s, %s in line %d: %v; want the cause %q and the line", name, w.name, w.line, err, w.cause)
		}
	}
}
