package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strconv"
	"unicode/utf8"

	"golang.org/x/term"
)

// isTerminal reports whether w is a terminal.
func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// printResult prints an application's result and a line break. Any client may have chosen its bytes, so they must not
// control a terminal.
func (c *submitCmd) printResult(out *bufio.Writer, result []byte) error {
	if c.terminal {
		result = escapeControls(result)
	}
	_, err := fmt.Fprintf(out, "%s\n", result)
	return err
}

// escapeControls replaces invisible characters, and bytes that are not UTF-8, by Go's escape sequences.
func escapeControls(text []byte) (escaped []byte) {
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		if strconv.IsGraphic(r) && (r != utf8.RuneError || size > 1) {
			escaped = append(escaped, text[:size]...)
		} else {
			quoted := strconv.Quote(string(text[:size]))
			escaped = append(escaped, quoted[1:len(quoted)-1]...)
		}
		text = text[size:]
	}
	return escaped
}
