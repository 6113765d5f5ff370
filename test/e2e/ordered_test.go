package e2e

import (
	"bufio"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
)

// TestLinesInOrder types one line, and then pipes 2,000 while a replica is killed.
func TestLinesInOrder(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	const count = 2000
	c := newCluster(t, filepath.Join(t.TempDir(), "c"))
	c.start(1, 2, 3, 4)
	submit := command(t, "submit", "--dir", c.dir, "--timeout", patience.String(), "-")
	in, _ := submit.StdinPipe()
	out, _ := submit.StdoutPipe()
	if err := submit.Start(); err != nil {
		t.Fatal(err)
	}
	fmt.Fprintln(in, "typed")
	var printed strings.Builder
	lines, ordinals := 0, map[string]bool{}
	for results := bufio.NewScanner(out); results.Scan(); lines++ {
		switch lines {
		case 0:
			_, _ = io.WriteString(in, numbered("piped", count))
			in.Close()
		case count / 10:
			c.kill(2)
		}
		ordinal, _, _ := strings.Cut(results.Text(), ".")
		ordinals[ordinal] = true
		fmt.Fprintln(&printed, results.Text())
	}
	if err := submit.Wait(); err != nil || lines != count+1 || len(ordinals) > count/10 {
		t.Errorf("%d lines in %d ordinals: %v", lines, len(ordinals), err)
	}
	inOrder(t, printed.String())
	c.agree(count+1, 1, 3, 4)
}
