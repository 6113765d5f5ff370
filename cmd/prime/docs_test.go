package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"github.com/primebft/prime/cmd/internal/commandline"
)

// TestDocumentedCommands: every command of the README and the manual is one that this program takes.
func TestDocumentedCommands(t *testing.T) {
	t.Parallel()
	root := filepath.Join("..", "..")
	pages, err := filepath.Glob(filepath.Join(root, "docs", "*", "*.md"))
	if err != nil {
		t.Fatal(err)
	}
	top, err := filepath.Glob(filepath.Join(root, "docs", "*.md"))
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, page := range slices.Concat(pages, top, []string{filepath.Join(root, "README.md")}) {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range codeLines(string(text)) {
			line, ours := strings.CutPrefix(line, "prime ")
			if !ours {
				continue
			}
			found++
			var c cli
			parser, err := kong.New(&c, kong.NoDefaultHelp(), kong.Bind(new(commandline.Invocation)))
			if err != nil {
				t.Fatal(err)
			}
			if _, err := parser.Parse(shellWords(line)); err != nil {
				t.Errorf("%s: prime %s: %v", filepath.Base(page), line, err)
			}
		}
	}
	if found < 50 {
		t.Errorf("only %d commands found", found)
	}
}

// codeLines are the lines of a page that people paste: those of fenced blocks, and those that are indented. One that
// ends in a backslash goes on in the next.
func codeLines(page string) (lines []string) {
	fenced := false
	for _, line := range strings.Split(strings.ReplaceAll(page, "\\\n", " "), "\n") {
		if strings.HasPrefix(line, "```") {
			fenced = !fenced
		} else if fenced || strings.HasPrefix(line, "    ") {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return lines
}

// shellWords are the words of a command as a shell finds them, up to a comment, a pipe or a file that it writes.
func shellWords(line string) (words []string) {
	for _, m := range regexp.MustCompile(`#.*|[|>&].*|"([^"]*)"|'([^']*)'|[^\s"']+`).FindAllStringSubmatch(line, -1) {
		if strings.ContainsAny(m[0][:1], "#|>&") {
			break
		}
		words = append(words, strings.Trim(m[0], `"'`))
	}
	return words
}
