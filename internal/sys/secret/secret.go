// Package secret keeps private keys, PINs and passwords out of errors, logs and reports. It recognizes them by their
// form, also when they are quoted, cut off, or joined into one line.
package secret

import (
	"io"
	"regexp"
)

// Removed takes the place of a secret.
const Removed = "[secret]"

const (
	digit = `[A-Za-z0-9+/]`
	gap   = `(?:\s|\\+(?:[nr]|01[25]))+` // a line break, perhaps escaped
	// rest is the end of a line of base64, and the lines after it.
	rest = digit + `*=*(?:` + gap + digit + `{16,}=*)*(?:` + gap + digit + `{1,15}=+)?`
)

var (
	key = regexp.MustCompile(`-*BEGIN [A-Z0-9 ]*PRIVATE KEY[A-Z ]*--+(?:[^"]*?--END [A-Z0-9 ]*-*|` + rest + `)|` +
		// In base64, a key starts with its length and version: Ed25519, ECDSA, then RSA, and OpenSSH's format.
		`(?:M[CE-H][0-9A-Za-z]CAQ[AE][wE]|MI[GH]` + digit + `AgE[AB]|MII` + digit + `{2}[AQgw]IBA[AD]|b3BlbnNzaC1rZXkt)` +
		digit + `{16}` + rest + `|` +
		// Secret stores encode the whole file. These are "Private key of", "Key share of" and PEM's first lines.
		`(?:UHJpdmF0ZSBrZXkgb2Yg|S2V5IHNoYXJlIG9m|LS0tLS1CRUdJTiB(?:QUklW|SU0Eg|FQyBQ|FTkNS|PUEVO|QUklN))` + rest)

	// In each pattern, the secret lies between the two groups.
	credentials = []*regexp.Regexp{
		regexp.MustCompile(`(?i)(pin-value=)(?:[^&;"\\\n]|\\[^"])+()`),
		regexp.MustCompile(`(?i)((?:password|passwd|secret|api[_-]?key|[?&_]token|[?&;:]pin)=)[^\s&;"\\]+()`),
		regexp.MustCompile(`(://)(?:[^\s"/]+|[^\s"/:@]*:[^\s",]+)(@[\w\[])`),         // a URL
		regexp.MustCompile(`(\b[\w.-]+:)[^\s"/:@]+(@[\w.:\[\]-]+:\d)`),               // USER:PASSWORD@HOST:PORT
		regexp.MustCompile(`(^|[^A-Za-z0-9+/]|\\n)` + digit + `{43}=($|[\s"':;\\])`), // a key share, or a key's seed
	}
)

// HasKey reports whether a text contains a private key.
func HasKey(text string) bool { return key.MatchString(text) }

// Redact replaces the secrets in a text.
func Redact(text string) string {
	text = key.ReplaceAllLiteralString(text, Removed)
	for _, c := range credentials {
		text = c.ReplaceAllString(text, "${1}"+Removed+"${2}")
	}
	return text
}

// Error returns an error that wraps err, and has its text without secrets. It returns nil for nil.
func Error(err error) error {
	if err == nil || Redact(err.Error()) == err.Error() {
		return err
	}
	return redacted{err}
}

type redacted struct{ error }

func (r redacted) Error() string { return Redact(r.error.Error()) }
func (r redacted) Unwrap() error { return r.error }

// Writer removes the secrets from each write, such as a log record.
type Writer struct{ To io.Writer }

// Write implements io.Writer.
func (w Writer) Write(text []byte) (int, error) {
	if _, err := io.WriteString(w.To, Redact(string(text))); err != nil {
		return 0, err
	}
	return len(text), nil
}
