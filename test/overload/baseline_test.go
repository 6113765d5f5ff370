package overload_test

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/sim/vtime"
)

var record = flag.String("record", "", "measure this source, and update the table in this file")

// baseline is the throughput of release 5 in a cell, in updates per second.
type baseline struct {
	capacity float64
	fitting
}

// findRow returns the lines of a table, and the index of a cell's.
func findRow(t *testing.T, path string, c cell) ([]string, int) {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(string(text), "\n")
	i := slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, c.String()+" ") })
	if i < 0 {
		t.Fatalf("%s has no row for %s: add one", path, c)
	}
	return lines, i
}

func baselineOf(t *testing.T, c cell) (b baseline) {
	lines, i := findRow(t, "testdata/release5.txt", c)
	if _, err := fmt.Sscan(lines[i], new(string), &b.capacity, &b.high, &b.delayed); err != nil {
		t.Fatalf("%s has no baseline: measure it with TestBaseline", c)
	}
	if b.capacity < 100 || b.capacity > 1000 {
		t.Fatalf("the capacity is %.1f/s, want 100 to 1,000: change the cell's resources", b.capacity)
	}
	// A figure above the offered load means that release 5 was working off a backlog.
	b.high, b.delayed = min(b.high, highLoad*b.capacity), min(b.delayed, b.capacity/2)
	return b
}

// TestBaseline measures the current code for a cell that is new or has changed. testdata/release5.txt has the method.
func TestBaseline(t *testing.T) {
	if *record == "" {
		t.Skip("only with -record; see docs/internals/overload.md")
	}
	for _, of := range matrix() {
		t.Run(of.String(), func(t *testing.T) {
			b := baseline{capacity: measureCapacity(t, of)}
			if b.capacity == 0 {
				t.Fatal("no load was served without failures")
			}
			run(t, of, 0, func(c *cluster) { b.fitting = c.measureFitting(b.capacity) })
			lines, i := findRow(t, *record, of)
			lines[i] = fmt.Sprintf("%-28s %8.1f %8.1f %8.1f", of, b.capacity, b.high, b.delayed)
			t.Log(lines[i])
			if err := os.WriteFile(*record, []byte(strings.Join(lines, "\n")), 0o644); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// measureCapacity doubles the callers of a closed loop until the throughput stops growing.
func measureCapacity(t *testing.T, of cell) (best float64) {
	count, last := 8*of.n, 0.0
	run(t, of, 0, func(c *cluster) {
		for last = c.addCallers(count); last > 1.03*best; count *= 2 {
			best, last = last, c.addCallers(count)
		}
	})
	if best = max(best, last); last < 0.97*best { // the peak may lie between the last two steps
		run(t, of, 0, func(c *cluster) { best = max(best, c.addCallers(count*3/4)) })
	}
	return best
}

// addCallers enlarges a closed loop, and returns its new throughput; 0 if a call fails.
func (c *cluster) addCallers(count int) float64 {
	start := time.Now()
	for range count {
		through := c.heavy.next()
		c.running.Go(func() {
			for c.heavy.submit(c.ctx, through) == nil {
			}
		})
	}
	vtime.Elapse(3 * time.Second)
	from := time.Now()
	vtime.Elapse(8 * time.Second)
	// All callers may get their results at once, so a period with few calls of each would give a random figure.
	for len(c.heavy.endedIn(since(from))) < 4*c.heavy.outstanding() && time.Since(from) < time.Minute {
		vtime.Elapse(time.Second)
	}
	rate, failed := c.heavy.throughput(since(from)), len(c.heavy.endedIn(since(start)).errors())
	c.t.Logf("%d more callers: %.1f/s, %d failed, view %d", count, rate, failed, c.view())
	if failed > 0 {
		return 0
	}
	return rate
}
