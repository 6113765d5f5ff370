package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/primebft/prime/cmd/prime-etcd/test/suites/fronts"
)

// pack is a package of a suite.
type pack struct {
	suite
	dir, importPath string
	program         string // once it is built
	flags           []string
}

// title is the package's name in the list and in reports.
func (p *pack) title() string {
	title := p.suite.name + strings.TrimPrefix(p.importPath, p.path)
	if p.with != "" {
		title += ":" + p.with
	}
	return title
}

func fileName(title string) string {
	return strings.NewReplacer("/", "-", ":", "-", " ", ".").Replace(title)
}

// testName is that of a test or an example.
var testName = regexp.MustCompile(`^(Test|Example)([^a-z.][^.]*)?$`)

// test is a function of a package, and what has become of it.
type test struct {
	*pack
	file, name string
	leftOut    string   // the reason, if all of it is
	without    []string // subtests that are left out

	fault    string // why it has not passed
	subtests int    // that have passed
	skipped  int    // subtests that have skipped themselves
	second   bool   // it was run once more, alone
}

func (t *test) String() string { return t.title() + " " + t.name }

func (t *test) runs() bool {
	return t.leftOut == "" || *all && !slices.Contains(unbuilt, t.title()+" "+t.file)
}

// runAll builds first, and then gives each test a process: many of them mind time, and some end theirs when they fail.
func (w *workspace) runAll(ctx context.Context, tests []*test) error {
	tests = slices.DeleteFunc(slices.Clone(tests), func(t *test) bool { return !t.runs() })
	for _, t := range tests {
		if t.program == "" {
			fmt.Println("building", t.title())
			if err := w.build(ctx, t.pack); err != nil {
				return err
			}
		}
	}
	fmt.Println("running", len(tests), "tests")
	var running sync.WaitGroup
	turns := make(chan struct{}, max(1, *parallel))
	for _, t := range tests {
		if turns <- struct{}{}; ctx.Err() != nil {
			break
		}
		running.Go(func() {
			w.runOne(ctx, t)
			<-turns
		})
	}
	running.Wait()
	for _, t := range tests { // many give a second to what takes longer on a busy machine
		if t.fault != "" && t.leftOut == "" && *again && ctx.Err() == nil {
			t.fault, t.second = "", true
			w.runOne(ctx, t)
		}
	}
	return ctx.Err()
}

func (w *workspace) runOne(ctx context.Context, t *test) {
	args := []string{"-test.v", "-test.run", "^" + t.name + "$", "-test.timeout", timeout.String()}
	if !*all {
		args = append(args, "-test.skip", skipExpression(t.without))
	}
	scratch, err := os.MkdirTemp(w.dir, "") // a test that panics leaves its files
	if err != nil {
		t.fault = err.Error()
		return
	}
	defer os.RemoveAll(scratch)
	cmd := exec.CommandContext(ctx, t.program, append(args, t.flags...)...)
	cmd.Dir, cmd.Env, cmd.WaitDelay = t.dir, append(os.Environ(), "TMPDIR="+scratch), time.Second
	began := time.Now()
	out, err := cmd.CombinedOutput()
	t.judge(string(out), err)
	if err := os.WriteFile(filepath.Join(w.dir, "output", fileName(t.String())), out, 0o644); err != nil {
		t.fault = err.Error()
	}
	switch took := time.Since(began).Seconds(); {
	case ctx.Err() != nil:
	case t.fault != "" && *keep == "":
		fmt.Printf("%s\nFAIL %v: %s (%.1f s)\n", out[max(0, len(out)-8000):], t, t.fault, took)
	case t.fault != "":
		fmt.Printf("FAIL %v: %s (%.1f s)\n", t, t.fault, took)
	case *verbose:
		state := cmd.ProcessState
		fmt.Printf("ok   %v (%.1f s; %.1f s of a processor)\n", t, took, (state.UserTime() + state.SystemTime()).Seconds())
	}
}

var verdict = regexp.MustCompile(`(?m)^ *--- (PASS|FAIL|SKIP): (\S+) \(`)

// judge reads what a test has printed.
func (t *test) judge(out string, ended error) {
	by := map[string][]string{}
	for _, v := range verdict.FindAllStringSubmatch(out, -1) {
		by[v[1]] = append(by[v[1]], v[2])
	}
	switch {
	case len(by["FAIL"]) > 0:
		t.fault = "failed: " + strings.Join(by["FAIL"], " ")
	case ended != nil:
		t.fault = ended.Error()
	case len(by["SKIP"]) > 0 && len(by["PASS"]) < 2: // some subtests skip themselves with etcd, too
		t.fault = "skipped: " + strings.Join(by["SKIP"], " ")
	case !slices.Contains(by["PASS"], t.name):
		t.fault = "it has not run"
	case !strings.Contains(out, fronts.Served):
		t.fault = "it has connected to no front"
	default:
		t.subtests, t.skipped = len(by["PASS"])-1, len(by["SKIP"])
	}
}

// report writes a table of the packages, and one of the reasons. It returns an error if a test has not passed.
func report(to io.Writer, tests []*test) error {
	type counts struct{ passed, partly, subtests, skipped, leftOut, failed int }
	rows, reasons := map[string]*counts{"all": {}}, map[string]int{}
	var titles, inOrder, failed []string
	for _, t := range tests {
		if rows[t.title()] == nil {
			rows[t.title()], titles = &counts{}, append(titles, t.title())
		}
		for _, c := range []*counts{rows[t.title()], rows["all"]} {
			switch {
			case t.leftOut != "":
				c.leftOut++
			case t.fault != "":
				c.failed++
			default:
				c.passed, c.partly = c.passed+1, c.partly+min(1, len(t.without))
				c.subtests, c.skipped = c.subtests+t.subtests, c.skipped+t.skipped
			}
		}
		if t.leftOut != "" {
			if reasons[t.leftOut]++; reasons[t.leftOut] == 1 {
				inOrder = append(inOrder, t.leftOut)
			}
		} else if t.fault != "" {
			failed = append(failed, fmt.Sprintf("%v: %s", t, t.fault))
		} else if t.second {
			fmt.Fprintln(to, "passed only when it was run again, alone:", t)
		}
	}
	table := tabwriter.NewWriter(to, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\npackage\tpassed\tof these in part\tleft out\tfailed\tsubtests passed\tskipped themselves")
	for _, title := range append(titles, "all") {
		c := rows[title]
		fmt.Fprintf(table, "%s\t%d\t%d\t%d\t%d\t%d\t%d\n", title, c.passed, c.partly, c.leftOut, c.failed,
			c.subtests, c.skipped)
	}
	fmt.Fprintln(table)
	for _, reason := range inOrder {
		fmt.Fprintf(table, "%d left out:\t%s\n", reasons[reason], reason)
	}
	if err := table.Flush(); err != nil || len(failed) == 0 {
		return err
	}
	return fmt.Errorf("these have not passed:\n%s", strings.Join(failed, "\n"))
}
