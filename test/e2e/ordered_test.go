package e2e

import (
	"bufio"
	"crypto/ed25519"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestLinesInOrder types one line, and then pipes 2,000. The client's home replica is Byzantine, or is killed midway.
func TestLinesInOrder(t *testing.T) {
	for _, fault := range []string{"killed", "alter-batches"} {
		t.Run(fault, func(t *testing.T) {
			c := newCluster(t)
			home := int(c.clientConfig().Key.Public().(ed25519.PublicKey)[0])%4 + 1
			correct, midway := slices.Delete([]int{1, 2, 3, 4}, home-1, home), func() {}
			if fault == "killed" {
				c.Start(1, 2, 3, 4)
				midway = func() { c.Kill(home) }
			} else {
				c.Start(correct...)
				c.compromise(home, fault)
			}
			const count = 2000
			piped := numbered("piped", count)
			c.pipe(piped, midway)
			delivered := c.agree(count+1, correct...).Delivered
			stream := must(t, "watch", "--dir", c.DirOf(correct[0]), "--from", "1", "--count", fmt.Sprint(delivered))
			if got := regexp.MustCompile(`piped \d+\n`).FindAllString(stream, -1); strings.Join(got, "") != piped {
				t.Errorf("the stream has %d lines, want each once and in order:\n%s", len(got), stream)
			}
		})
	}
}

// pipe submits one line, and after its result the given ones. They must share ordinals.
func (c *cluster) pipe(piped string, midway func()) {
	t, count := c.t, strings.Count(piped, "\n")
	submit := command(t, "submit", "--dir", c.Dir, "--timeout", patience.String(), "-")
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
			_, _ = io.WriteString(in, piped)
			in.Close()
		case count / 10:
			midway()
		}
		ordinal, _, _ := strings.Cut(results.Text(), ".")
		ordinals[ordinal] = true
		fmt.Fprintln(&printed, results.Text())
	}
	err := submit.Wait()
	t.Logf("%d lines in %d ordinals", lines, len(ordinals))
	if err != nil || lines != count+1 || len(ordinals) > count/10 {
		t.Errorf("want %d lines in at most %d ordinals; error %v", count+1, count/10, err)
	}
	inOrder(t, printed.String())
}
