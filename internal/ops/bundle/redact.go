package bundle

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// The text of a panic or of an application's error can quote a payload or a result. It appears in logs, in the status
// and in the last error, also in those that earlier releases have written. This file removes it.

const removed = "[removed]"

// suspectWords are in each message that reports such a text. For a panic in Prime itself, that is "internal error".
const suspectWords = `(?i)(application|database|snapshot|checkpoint|panic|crash|internal error)`

var (
	suspect = regexp.MustCompile(suspectWords)
	// quoting matches the end of Prime's own words in an error. The rest may be an application's.
	quoting = regexp.MustCompile(suspectWords + `[^:\n]*: `)
	// knownCause matches fixed phrases, which stay when the text around them is removed.
	knownCause = regexp.MustCompile(`the application panicked|index out of range|slice bounds out of range|` +
		`nil pointer dereference|assignment to entry in nil map|integer divide by zero|` +
		`\((at|after) (ordinal|one of the ordinals) \d+( to \d+)?\)|no space left on device|disk quota exceeded|` +
		`input/output error|read-only file system|permission denied|no such file or directory|too many open files|` +
		`connection refused|connection reset by peer|broken pipe|i/o timeout|deadline exceeded|unexpected EOF`)
)

// causes replaces a text by the fixed phrases in it.
func causes(text string) string {
	return strings.Join(append([]string{removed}, knownCause.FindAllString(text, 4)...), " ")
}

// redact removes the part of a message that may be an application's.
func redact(text string) string {
	if at := quoting.FindStringIndex(text); at != nil {
		return text[:at[1]] + causes(text[at[1]:])
	}
	return text
}

// redactLines applies redact to each line.
func redactLines(text []byte) []byte {
	lines := strings.Split(string(text), "\n")
	for i := range lines {
		lines[i] = redact(lines[i])
	}
	return []byte(strings.Join(lines, "\n"))
}

// quoted is a string of JSON or Go. It may lack its end, as in a damaged file.
const quoted = `"(?:[^"\\]|\\.)*"?`

var jsonString = regexp.MustCompile(quoted)

// redactJSON applies redact to each string.
func redactJSON(text []byte) []byte {
	return jsonString.ReplaceAllFunc(text, func(s []byte) []byte {
		if at := quoting.FindIndex(s); at != nil {
			return fmt.Appendf(nil, `%s%s"`, s[:at[1]], causes(string(s[at[1]:])))
		}
		return s
	})
}

// The lines of a log that stay.
var (
	journalPrefix = regexp.MustCompile(`^\d{4}-\d\d-\d\dT\S+ \S+ ([\w.@-]+)\[\d+\]: `)
	// textRecord starts a record of slog's text handler or default handler.
	textRecord = regexp.MustCompile(`^((time=\S+ )?level=|(\d{4}/\d\d/\d\d [\d:.]+ )?)(DEBUG|INFO|WARN|ERROR) `)
	jsonRecord = regexp.MustCompile(`^\{("time":"[^"]*",)?"level":"(DEBUG|INFO|WARN|ERROR)",`)
	// exitReason is the last line of a command, or the first of a crash.
	exitReason = regexp.MustCompile(`^(prime(-etcd|-classic)?|panic|fatal error|SIG[A-Z]+): `)
	goroutine  = regexp.MustCompile(`^goroutine \d+ (\w+=\w+ )*\[[\w ,.()]+\]:$`)
	location   = regexp.MustCompile(`^\s+\S.*\.(go|s):\d+( \+0x[0-9a-f]+)?( \w+=0x[0-9a-f]+)*$`)
	function   = regexp.MustCompile(`^(created by \S+( in goroutine \d+)?|(\S+)\([^()]*\))$`)
)

// redactLog keeps log records, exit reasons and stack traces, each without what may be user data, and counts the other
// lines. embedded says that a program's own records may be among Prime's.
func redactLog(text []byte, embedded bool) []byte {
	var out strings.Builder
	lines := append(strings.Split(strings.TrimRight(string(text), "\n"), "\n"), "")
	dropped := 0
	for i, line := range lines {
		last := i == len(lines)-1
		if !last {
			var keep bool
			if line, keep = redactLine(line, lines[i+1], embedded); !keep {
				dropped++
				continue
			}
			line += "\n"
		}
		if dropped > 0 {
			fmt.Fprintf(&out, "[lines removed: %d]\n", dropped)
		}
		dropped = 0
		out.WriteString(line)
	}
	return []byte(out.String())
}

func redactLine(line, next string, embedded bool) (redacted string, keep bool) {
	prefix, sender := "", ""
	if m := journalPrefix.FindStringSubmatch(line); m != nil {
		prefix, sender, line = m[0], m[1], line[len(m[0]):]
	}
	switch call := function.FindStringSubmatch(line); {
	case textRecord.MatchString(line):
		line = textSyntax.redact(line, embedded)
	case jsonRecord.MatchString(line):
		line = jsonSyntax.redact(line, true) // the commands write no JSON logs
	case exitReason.MatchString(line), sender == "systemd":
		line = redact(line)
	case line == "", goroutine.MatchString(line), location.MatchString(line):
	case call == nil || !location.MatchString(journalPrefix.ReplaceAllString(next, "")):
		return "", false
	case call[3] != "": // the arguments can contain keys and payloads
		line = call[3] + "(…)"
	}
	return prefix + line, true
}

// syntax is how a log handler writes attributes.
type syntax struct {
	attribute *regexp.Regexp // the groups are the key and the value
	quote     func(string) string
}

var (
	textSyntax = syntax{regexp.MustCompile(`(` + quoted + `|[^\s="]+)=(` + quoted + `|\S*)`), strconv.Quote}
	jsonSyntax = syntax{regexp.MustCompile(`(` + quoted + `):(` + quoted + `|\[.*\]|[^,{}]+)`), func(s string) string {
		text, _ := json.Marshal(s) // a string has an encoding
		return string(text)
	}}
	// ownKeys are the attributes that stay in a suspect record, if their values are simple.
	ownKeys = []string{"time", "level", "replica", "peer", "leader", "origin", "address", "epoch", "view", "ordinal",
		"delivered_up_to", "missed_from", "version", "trouble", "way", "took", "bytes"}
	simple = regexp.MustCompile(`^[\w.:+\[\]-]{0,48}$`)
)

// redact removes all unknown values from a record that is suspect, or may be another program's.
func (s syntax) redact(record string, embedded bool) string {
	// The default handler writes the message without a key.
	if message := s.attribute.Split(record, 2)[0]; quoting.MatchString(message) {
		return redact(record)
	}
	strict := embedded || suspect.MatchString(record)
	return s.attribute.ReplaceAllStringFunc(record, func(attribute string) string {
		m := s.attribute.FindStringSubmatch(attribute)
		key, value := unquote(m[1]), unquote(m[2])
		var kept string
		switch {
		case key == "msg":
			kept = redact(value)
		case key == "stack":
			kept = string(redactLog([]byte(value), true))
		case !strict, slices.Contains(ownKeys, key) && simple.MatchString(value):
			kept = value
		default:
			kept = causes(value)
		}
		if kept == value {
			return attribute
		}
		return strings.TrimSuffix(attribute, m[2]) + s.quote(kept)
	})
}

func unquote(s string) string {
	if plain, err := strconv.Unquote(s); err == nil {
		return plain
	}
	return s
}
