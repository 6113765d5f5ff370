package lint

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

const columns = 120

var rewrite = flag.Bool("rewrite", false, "drop lines from the list of old long ones that are gone")

// TestColumns: new lines fit into 120 columns. Those that were longer when the rule came are on a list of hashes, so they
// may move to other files; whoever changes one wraps it. Nobody has to touch the list: nothing adds to it, and
// `go test ./test/lint -run TestColumns -rewrite` drops what is gone.
func TestColumns(t *testing.T) {
	t.Parallel()
	list := filepath.Join("testdata", "long_lines.txt")
	old := oldLines(t, list)
	seen := map[string]bool{}
	for path, text := range files(t, ".go", ".md", ".py", ".yml", ".sh", "Makefile", ".ci/run") {
		for number, line := range bytes.Split(text, []byte("\n")) {
			if utf8.RuneCount(line) <= columns || cannotWrap(path, line) {
				continue
			}
			hash := lineHash(line)
			seen[hash] = true
			if !old[hash] {
				t.Errorf("%s:%d: has %d columns: wrap it at %d", path, number+1, utf8.RuneCount(line), columns)
			}
		}
	}
	if *rewrite {
		writeLines(t, list, old, seen)
	}
}

// cannotWrap reports whether a line is a row of a table, or a field with a tag: their languages have them in one line.
func cannotWrap(path string, line []byte) bool {
	if strings.HasSuffix(path, ".md") {
		return bytes.HasPrefix(line, []byte("|"))
	}
	return fieldTag.Match(line)
}

var fieldTag = regexp.MustCompile("`[a-z]+:\".*`")

// lineHash names a line, however it is indented.
func lineHash(line []byte) string {
	sum := sha256.Sum256(bytes.TrimSpace(line))
	return hex.EncodeToString(sum[:3])
}

// oldLines reads the list: the first two digits of a hash, then the rest of all that begin with them.
func oldLines(t *testing.T, path string) map[string]bool {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	old := map[string]bool{}
	for row := range strings.Lines(string(text)) {
		first, rest, _ := strings.Cut(strings.TrimSpace(row), ":")
		for _, r := range strings.Fields(rest) {
			old[first+r] = true
		}
	}
	return old
}

// writeLines writes those of the list that are still there.
func writeLines(t *testing.T, path string, old, seen map[string]bool) {
	t.Helper()
	rows := map[string][]string{}
	for hash := range old {
		if seen[hash] {
			rows[hash[:2]] = append(rows[hash[:2]], hash[2:])
		}
	}
	var text strings.Builder
	for b := range 256 {
		first := fmt.Sprintf("%02x", b)
		if rest := rows[first]; len(rest) > 0 {
			slices.Sort(rest)
			fmt.Fprintf(&text, "%s: %s\n", first, strings.Join(rest, " "))
		}
	}
	if err := os.WriteFile(path, []byte(text.String()), 0o644); err != nil {
		t.Fatal(err)
	}
}
