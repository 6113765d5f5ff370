package sqlite

import (
	"cmp"
	"fmt"
	"iter"
	"regexp"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/primebft/prime/internal/sys/textfile"
)

// fileComment begins the line with which ReadMigrations names the file of a script. The line is no part of the script.
const fileComment = "-- prime:file "

// source is an element of Rules.Migrations.
type source struct {
	file  string // may be empty
	exact string // what runs under rules 8
	up    string // what runs under rules 9: the up sections, on their lines, in normal form
	// refusal is the first construct of up that SQLite would accept with another meaning than its author's. Open cannot
	// return it, because the cluster may have applied the script under rules 8.
	refusal error
}

func parseSource(script string) source {
	var s source
	if rest, ok := strings.CutPrefix(script, fileComment); ok {
		s.file, script, _ = strings.Cut(rest, "\n")
	}
	s.exact = script
	if !strings.HasPrefix(script, byteOrderMark) { // digests of rules 8 include the mark of UTF-8
		s.exact, _, _ = transform.String(unicode.BOMOverride(transform.Nop), script) // it replaces invalid input
	}
	up, err := upSections(strings.TrimPrefix(s.exact, byteOrderMark))
	s.up, s.refusal = withLineEnds(up, "\n"), cmp.Or(checkCharacters(up), err)
	return s
}

const byteOrderMark = "\ufeff"

// normalForm returns a script without the differences between checkouts.
func normalForm(script string) string {
	return withLineEnds(strings.TrimPrefix(script, byteOrderMark), "\n")
}

var lineEnd = regexp.MustCompile(`\r*\n`)

// withLineEnds replaces the line ends of sql, except within quotes, where they are data.
func withLineEnds(sql, end string) string {
	var b strings.Builder
	done := 0
	for t := range scan(sql) {
		if t.quoted() {
			b.WriteString(lineEnd.ReplaceAllLiteralString(sql[done:t.at], end))
			b.WriteString(t.text)
			done = t.end()
		}
	}
	return b.String() + lineEnd.ReplaceAllLiteralString(sql[done:], end)
}

// token is a word, a quoted text, another character or a comment, with its offset.
type token struct {
	text    string
	at      int
	comment bool
}

func (t token) end() int     { return t.at + len(t.text) }
func (t token) quoted() bool { return strings.IndexByte("'\"`[", t.text[0]) >= 0 }

// scan is like tokens, but also yields comments.
func scan(sql string) iter.Seq[token] {
	return func(yield func(token) bool) {
		for at := 0; at < len(sql); {
			n, skip := nextToken(sql[at:])
			space := skip && sql[at] != '-' && sql[at] != '/'
			if !space && !yield(token{sql[at : at+n], at, skip}) {
				return
			}
			at += n
		}
	}
}

// lineError is an error at a line of a migration.
type lineError struct {
	line  int
	cause error
}

func (e *lineError) Error() string { return fmt.Sprintf("line %d: %v", e.line, e.cause) }
func (e *lineError) Unwrap() error { return e.cause }

func errorAt(script string, offset int, cause error) error {
	return &lineError{1 + strings.Count(script[:offset], "\n"), cause}
}

// sectionComment matches the comments of goose, sql-migrate and dbmate, with their options.
func sectionComment(direction string) string {
	return `--[- \t]*(?:\+goose|\+migrate|migrate:)[ \t]*` + direction + `(?:[ \t]+(?:\w+:\w+|notransaction))*[ \t\r]*$`
}

// The comments that tools interpret.
var (
	upComment    = regexp.MustCompile(`(?im)^[ \t]*` + sectionComment("up"))
	downComment  = regexp.MustCompile(`(?im)^` + sectionComment("down"))
	statementEnd = regexp.MustCompile(`(?i)^--\s*\+(?:goose|migrate)\s+StatementEnd\s*$`)
	noEffect     = regexp.MustCompile(`(?i)^--\s*\+(?:goose|migrate)\s+(?:StatementBegin|NO TRANSACTION|ENVSUB OFF)\s*$`)
	substitution = regexp.MustCompile(`(?i)^--\s*\+goose\s+ENVSUB ON\s*$`)
	annotation   = regexp.MustCompile(`(?i)^--[-\s]*(?:\+\s*(?:goose|mi[gc]rate)\b|migrate:(?:\S|\s*down\b))`)
	// Other tools begin a down section with one of these, but so might an ordinary comment.
	otherDown = regexp.MustCompile(
		`(?i)^--[-\s#=!/@]*(?:downs?|(?:goose|migrate) down|down migration|rollback|undo|create above / drop below)[-\s=:]*$`)
)

// sections reads a script that may have up and down sections.
type sections struct {
	script  string
	up      strings.Builder
	last    string // the last token of up that is no comment
	refusal error
}

// upSections returns the script without its down sections. The remaining lines keep their numbers.
func upSections(script string) (up string, refusal error) {
	s := &sections{script: script}
	for from := 0; ; {
		down := s.copyUp(from)
		next := upComment.FindStringIndex(script[down:]) // a down section need not be valid SQL
		if next == nil {
			return s.up.String(), s.refusal
		}
		from = down + next[0]
		s.endStatement()
		s.up.WriteString(strings.Repeat("\n", strings.Count(script[down:from], "\n")))
	}
}

// copyUp copies the script up to the next down section, and returns the offset of that section or of the end.
func (s *sections) copyUp(from int) int {
	text, done := s.script[from:], 0
	var doubt error // applies only if SQL follows
	for t := range scan(text) {
		at, comment := from+t.at, strings.TrimSpace(t.text)
		refused := func(cause, remedy string) error {
			return errorAt(s.script, at, refuse(fmt.Sprintf("the comment %.60q", comment), cause, remedy))
		}
		var err error
		switch {
		case !t.comment:
			s.last, err = t.text, doubt
		case !strings.HasPrefix(comment, "--"), noEffect.MatchString(comment):
		case downComment.MatchString(comment):
			s.up.WriteString(text[done:t.at])
			return at
		case upComment.MatchString(comment), statementEnd.MatchString(comment):
			s.up.WriteString(text[done:t.at])
			done = t.at
			s.endStatement()
		case substitution.MatchString(comment):
			err = refused("takes values from the environment, which differs between replicas",
				"remove it, and write the values into the script")
		case annotation.MatchString(comment):
			err = refused("is no known annotation", "correct it, for example to -- +goose Down or -- migrate:down")
		case otherDown.MatchString(comment) && s.last == ";":
			doubt = refused("seems to begin a down section", "replace it with -- migrate:down, or else remove it")
		}
		s.refusal = cmp.Or(s.refusal, err)
	}
	s.up.WriteString(text[done:])
	return len(s.script)
}

// endStatement adds the semicolon that is optional before an annotation.
func (s *sections) endStatement() {
	if s.last != "" && s.last != ";" {
		s.last = ";"
		s.up.WriteString(";")
	}
}

// checkCharacters refuses the tokens of a script that SQLite would misread without an error.
func checkCharacters(script string) error {
	if at := strings.IndexByte(script, 0); at >= 0 {
		return errorAt(script, at, errNUL)
	}
	allCRLF := strings.Count(script, "\n") == strings.Count(script, "\r\n")
	converted := allCRLF && withLineEnds(script, "\n") != script
	for t := range scan(script) {
		if err := checkToken(t, converted); err != nil {
			return errorAt(script, t.at, err)
		}
	}
	return nil
}

var (
	errNUL = refuse("a NUL byte", "ends the SQL early, as in UTF-16 without a byte order mark",
		"save the file as UTF-8")
	errQuotedLineEnd = refuse("a line break within quotes", "has CRLF or LF, depending on the checkout",
		`save the file with LF (in .gitattributes: "*.sql text eol=lf"), and write char(13) for a carriage return`)
)

// checkToken checks a token of a script. converted says that a checkout may have turned each LF into CRLF.
func checkToken(t token, converted bool) error {
	switch {
	case strings.HasPrefix(t.text, "--") && strings.Contains(strings.TrimSpace(t.text), "\r"):
		return refuse("a carriage return without a line feed", "does not end a comment", "save the file with LF or CRLF")
	case strings.HasPrefix(t.text, "/*") && !strings.HasSuffix(t.text[2:], "*/"):
		return refuse("a comment without */", "hides the rest of the script", "close it")
	case t.comment:
	case !utf8.ValidString(t.text):
		return refuse("the text", "is not valid UTF-8", "save the file as UTF-8")
	case t.quoted() && converted && strings.Contains(t.text, "\n"):
		return errQuotedLineEnd
	case t.quoted():
	case strings.IndexByte("?:@$#", t.text[0]) >= 0:
		return refuse("the parameter "+t.text, "has no argument in a migration, so it would be NULL",
			"write the value into the script")
	default:
		if fault := textfile.Check([]byte(t.text)); fault != nil {
			return refuse(fmt.Sprintf("%.60q", t.text), "would be read as a name, because "+fault.What, fault.Remedy)
		}
	}
	return nil
}
