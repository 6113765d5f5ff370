package sim

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var reseed = flag.Int("reseed", 0, "replace each regression seed that misses its bug, trying this many seeds")

// TestRegressionSeedsFindTheirBugs runs the simulation in the line "seed:" of each planted bug. It must report a
// violation with the bug, and none without it.
//
//make:bugs
func TestRegressionSeedsFindTheirBugs(t *testing.T) {
	if testing.Short() {
		t.Skip("builds programs")
	}
	t.Parallel()
	bugs := slices.DeleteFunc(readMutants(t, "mutants", "rules"), func(m mutant) bool { return m.seed == "" })
	if len(bugs) == 0 {
		t.Fatal("no planted bug has a seed")
	}
	builds := newBuilds(t, bugs)
	for _, m := range bugs {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			split := strings.LastIndex(m.seed, " ") + 1
			flags := m.seed[:split]
			seed, err := strconv.Atoi(m.seed[split:])
			if err != nil {
				t.Fatalf("%s: the line seed: must end with a number: %v", m.path, err)
			}
			run := func(m mutant, from, to int) string {
				m.flags = strings.Fields(fmt.Sprintf("%s -from %d -to %d", flags, from, to))
				return hunt(t, builds.program(t, m, huntPackage), m)
			}
			found := run(m, seed, seed)
			const step = 500 // seeds in one hunt, which has a time limit
			for from := 1; found == "" && from <= *reseed; from += step {
				found = run(m, from, min(from+step-1, *reseed))
			}
			if found == "" {
				t.Fatalf("seed %q no longer finds %s; `make seeds SEEDS=N` tries N others", m.seed, m.path)
			}
			if _, err := fmt.Sscan(found, new(string), &seed); err != nil {
				t.Fatalf("%q names no seed: %v", found, err)
			}
			if wrong := run(mutant{}, seed, seed); wrong != "" {
				t.Fatalf("a violation without the planted bug: %s", wrong)
			}
			if t.Log(found); *reseed > 0 {
				text := strings.Replace(readText(t, m.path), "\nseed: "+m.seed, fmt.Sprint("\nseed: ", flags, seed), 1)
				if err := os.WriteFile(m.path, []byte(text), 0o644); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}
