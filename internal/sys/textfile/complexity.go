package textfile

import "bytes"

// The TOML parser recurses into lists and tables, and stores the full path of every key. TooComplex estimates its
// memory in bytes from these figures.
const (
	maxNesting    = 16
	maxComplexity = 32 << 20 // twice the estimate for a cluster.toml with 4 MiB of client keys
	elementCost   = 256      // of an element of a list
	keyCost       = 640      // of each part of a key, and of a list or inline table; its path is added
	partCost      = 16       // of each part of a path, besides its bytes
)

// TooComplex returns the line at which a TOML text nests too deep or becomes too expensive to parse; 0 if it never
// does. Its result for the text after a syntax error is arbitrary, because the parser stops there.
func TooComplex(data []byte) (line int) {
	var c complexity
	for at := 0; at < len(data); {
		size := tokenSize(data[at:])
		if c.add(data[at], size); len(c.open) > maxNesting || c.total > maxComplexity {
			return 1 + bytes.Count(data[:at], []byte("\n"))
		}
		at += size
	}
	return 0
}

// complexity is the state of TooComplex. Paths are represented by their sizes.
type complexity struct {
	total      int64
	name, dots int64   // bytes and dots since the last delimiter
	table      int64   // path of the last table header
	key        int64   // path of the current value
	open       []int64 // paths of the enclosing lists and inline tables
	inValue    bool    // after the "=" of a top-level key
}

// add accounts for a token that begins with b.
func (c *complexity) add(b byte, size int) {
	switch b {
	default:
		c.name += int64(size)
		return
	case ' ', '\t', '#':
		return
	case '.':
		c.dots++
		return
	case '\n', '\r':
		if !c.inValue || len(c.open) > 0 {
			return
		}
		c.inValue = false
	case ',':
		c.total += elementCost
	case '=':
		parent := c.table
		if len(c.open) > 0 {
			parent = c.open[len(c.open)-1]
		}
		c.key, c.inValue = c.define(parent), true
	case '[', '{':
		if c.inValue {
			c.open = append(c.open, c.key)
			c.total += keyCost + c.key
		}
	case ']', '}':
		if last := len(c.open) - 1; last >= 0 {
			c.key, c.open = c.open[last], c.open[:last]
		} else if c.name > 0 {
			c.table = c.define(0)
		}
	}
	c.name, c.dots = 0, 0
}

// define accounts for the current name as a key below parent, and returns its path.
func (c *complexity) define(parent int64) int64 {
	path := parent + c.name + (c.dots+1)*partCost
	c.total += (c.dots + 1) * (keyCost + path)
	return path
}

// tokenSize returns the length of the comment or string with which data begins, and otherwise 1.
func tokenSize(data []byte) int {
	quote := data[0]
	switch quote {
	case '#':
		if end := bytes.IndexAny(data, "\r\n"); end >= 0 {
			return end
		}
		return len(data)
	case '"', '\'':
	default:
		return 1
	}
	marks := 1
	if len(data) >= 3 && data[1] == quote && data[2] == quote {
		marks = 3
	}
	for i, run := marks, 0; i < len(data); i++ {
		if data[i] != quote {
			if run = 0; data[i] == '\\' && quote == '"' {
				i++
			}
			continue
		}
		// The content of a multi-line string may end with quotes.
		if run++; run >= marks && (marks == 1 || i+1 == len(data) || data[i+1] != quote) {
			return i + 1
		}
	}
	return len(data)
}
