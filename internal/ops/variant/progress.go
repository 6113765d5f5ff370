package variant

import (
	"bytes"
	"fmt"
	"strings"
)

// progress takes what go build -v writes to standard error: the names of packages that it compiles, which it counts;
// downloads, which it tells; and complaints, which it keeps.
type progress struct {
	say      func(string)
	rest     []byte // of a line
	compiled int
	kept     []string
}

// sayEach is how many packages are compiled between two lines that say so. There are about 400 when nothing is cached.
const sayEach = 50

// Write implements io.Writer.
func (p *progress) Write(b []byte) (int, error) {
	p.rest = append(p.rest, b...)
	for {
		line, rest, whole := bytes.Cut(p.rest, []byte("\n"))
		if !whole {
			return len(b), nil
		}
		p.line(string(line))
		p.rest = rest
	}
}

func (p *progress) line(line string) {
	switch {
	case strings.HasPrefix(line, "go: downloading "):
		p.say(line)
	case line != "" && !strings.ContainsAny(line, " \t:"):
		if p.compiled++; p.compiled%sayEach == 0 {
			p.say(fmt.Sprintf("%d packages compiled", p.compiled))
		}
	default:
		p.kept = append(p.kept, line)
	}
}

// complaint is all that was neither progress nor empty.
func (p *progress) complaint() string {
	return strings.TrimSpace(strings.Join(append(p.kept, string(p.rest)), "\n"))
}
