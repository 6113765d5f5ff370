package textfile

import (
	"fmt"
	"regexp"
	"strings"
)

// Locate indexes at most maxLocated keys, and skips names longer than maxName bytes: it takes the lines of a multi-line
// string for keys too.
const (
	maxLocated = 1 << 16
	maxName    = 128
)

// Lines says on which line of a TOML file each of its keys is: "timing.request", "replica[2].peers".
type Lines map[string]int

var (
	headerLine = regexp.MustCompile(`^\s*(\[\[?)\s*([A-Za-z0-9_.-]+)\s*\]`)
	keyLine    = regexp.MustCompile(`^\s*([A-Za-z0-9_-]+(?:\.[A-Za-z0-9_-]+)*)\s*=`)
)

// Locate finds the line of each key. The parser keeps positions to itself once a file is well-formed; settings
// are bare keys at the start of a line, so looking for those is enough. A key that is written otherwise has its
// table's line.
func Locate(source string) Lines {
	lines := Lines{}
	table := ""
	count := map[string]int{}
	number := 0
	for line := range strings.Lines(source) {
		if number++; len(lines) >= maxLocated {
			break
		}
		line = strings.TrimLeft(line, " \t")
		line = line[:min(len(line), maxName)]
		if m := headerLine.FindStringSubmatch(line); m != nil {
			table = m[2]
			if m[1] == "[[" {
				if count[m[2]]++; count[m[2]] == 1 {
					lines[m[2]] = number
				}
				table = fmt.Sprintf("%s[%d]", m[2], count[m[2]])
			}
			lines[table] = number
		} else if m := keyLine.FindStringSubmatch(line); m != nil {
			key := m[1]
			if table != "" {
				key = table + "." + key
			}
			lines[key] = number
		}
	}
	return lines
}

// Of is where a field is, or the nearest thing around it that is somewhere; 0 if nothing is.
func (l Lines) Of(field string) int {
	for field != "" {
		if n, ok := l[field]; ok {
			return n
		}
		field = field[:max(strings.LastIndexAny(field, ".["), 0)]
	}
	return 0
}
