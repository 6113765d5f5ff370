package lint

import (
	"bytes"
	"regexp"
	"testing"
)

// TestPrintedCommands: a command with a folder's name in it is made by package shell, so that it can be pasted.
func TestPrintedCommands(t *testing.T) {
	t.Parallel()
	byHand := regexp.MustCompile(`--dir (%[sqv]|" ?[+,])|chmod [0-7]+ (%[sqv]|" ?[+,])`)
	for _, s := range tree(t) {
		if s.test() {
			continue
		}
		for number, line := range bytes.Split(s.text, []byte("\n")) {
			if byHand.Match(line) {
				t.Errorf("%s:%d: writes a command by hand: use shell.Command", s.path, number+1)
			}
		}
	}
}
