// Package textfile reads the text files that users write. It guesses no encoding and repairs nothing: a parser's error
// is reported with the character that caused it.
package textfile

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"

	encoding "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/primebft/prime/internal/sys/secret"
)

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// Text decodes a file as its byte order mark says, or else as UTF-8. The result has the file's lines, which end with
// line feeds.
func Text(data []byte) []byte {
	data, _, _ = transform.Bytes(encoding.BOMOverride(transform.Nop), data) // the decoders replace invalid input
	return []byte(lineEnds.Replace(string(data)))
}

// Stream decodes a stream as Text decodes a file, but keeps its line ends. Without a byte order mark, it changes no
// byte. It waits for the first byte, and returns the error of that read.
func Stream(from io.Reader) (io.Reader, error) {
	in := bufio.NewReader(from)
	first, err := in.Peek(1)
	if err != nil || first[0] < 0xef { // the decoder would hold back a first line of two bytes
		return io.MultiReader(in), err // hides this buffer, which a caller's bufio.Reader would adopt with its size
	}
	return transform.NewReader(in, encoding.BOMOverride(transform.Nop)), nil
}

// Words returns the text of a list or a script, without quotes, # comments, and the byte order marks of files that
// were concatenated.
func Words(data []byte) (string, *Fault) {
	if bad := checkKey(Text(data)); bad != nil {
		return "", bad
	}
	var b bytes.Buffer
	for line := range bytes.Lines(Text(data)) {
		content, _, _ := bytes.Cut(bytes.TrimSuffix(line, []byte("\n")), []byte("#"))
		b.Write(content)
		b.WriteByte('\n')
	}
	text := strings.NewReplacer(`"`, "", "'", "", "\ufeff", " ").Replace(b.String())
	return text, Check([]byte(text))
}

// Fault is a character that an editor has put into a file, and that is hard to see there.
type Fault struct {
	Line         int
	What, Remedy string
}

func (f *Fault) Error() string { return fmt.Sprintf("line %d: %s; %s", f.Line, f.What, f.Remedy) }

// checkKey refuses a text with a private key, of which a parser could quote any word.
func checkKey(text []byte) *Fault {
	share := len(text) < 64 && strings.TrimSpace(secret.Redact(string(text))) == secret.Removed
	if !share && !secret.HasKey(string(text)) {
		return nil
	}
	return &Fault{1, "the file contains a private key", "pass the right file, which has only public data"}
}

// Check returns the first fault of a decoded text, or nil. After a #, only the encoding counts.
func Check(text []byte) *Fault { return CheckLine(text, 0) }

// CheckLine is Check for the line that a parser has refused, from 1. Other lines may have such characters in strings.
func CheckLine(text []byte, only int) *Fault {
	const save = "save the file as UTF-8"
	if only > 0 && checkKey(text) != nil {
		return checkKey(text)
	}
	n := 0
	for line := range bytes.Lines(text) {
		n++
		switch {
		case only > 0 && n != only:
			continue
		case bytes.IndexByte(line, 0) >= 0:
			return &Fault{n, "it has a NUL byte, as in UTF-16 without a byte order mark", save}
		case !utf8.Valid(line):
			return &Fault{n, "it is not valid UTF-8", save}
		}
		content, _, _ := bytes.Cut(line, []byte("#"))
		for _, r := range string(content) {
			switch {
			case r < utf8.RuneSelf:
			case unicode.Is(unicode.Quotation_Mark, r):
				return &Fault{n, fmt.Sprintf("it has a curly quote (%#U)", r), "use straight quotes"}
			case unicode.In(r, unicode.Zs, unicode.Cf):
				return &Fault{n, fmt.Sprintf("it has a no-break space or an invisible character (%U)", r),
					"remove it, or use a plain space"}
			}
		}
	}
	return nil
}

// CheckPEM is Check for a text that a PEM parser has refused. It is nil for other formats, such as DER.
func CheckPEM(text []byte) *Fault {
	if !bytes.Contains(bytes.ReplaceAll(text, []byte{0}, nil), []byte("--BEGIN")) {
		return nil
	}
	return Check(text)
}
