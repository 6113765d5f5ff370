package sweep

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
)

// Options select the scenarios of a sweep.
type Options struct {
	Applications []Application
	// Scenarios is the number of scenarios to run. One in which the fault's point does not occur is not counted. Runs
	// without a fault count only if Fault is "none".
	Scenarios int
	// Complete fails the sweep if a supported combination of operation, application, fault and scope has not run.
	Complete bool

	// These are lists of names, separated by commas. An empty one selects all.
	Operation, Application, Variant, Scope, Fault, Machine string
	// File and Site are regular expressions for the file that a fault hits, and for the function that accesses it.
	File, Site string

	Scenario string // the name of the only scenario to run, Scenarios times
	Seed     uint64 // varies the choice of scenarios
	Stop     bool   // at the first failure
	Workers  int    // processes; the default is one for each CPU
	Logs     string // the directory for the logs of failed scenarios; the default is a new temporary one
	JSON     string // a file for the summary
	Verbose  bool   // print every scenario, and the log of Scenario even if it passes
	Profile  string // a file for the CPU profile of the first worker

	// list, if not nil, returns the scenarios to run in place of the planner's.
	list func(Options, filter) []scenario
}

// The flags override the options of every test that calls Run.
var overrides [][2]string

func init() {
	new(Options).flags().VisitAll(func(f *flag.Flag) {
		define := flag.Func
		if f.DefValue == "false" {
			define = flag.BoolFunc
		}
		define(f.Name, f.Usage, func(value string) error {
			overrides = append(overrides, [2]string{f.Name, value})
			return f.Value.Set(value)
		})
	})
}

func (o *Options) flags() *flag.FlagSet {
	f := flag.NewFlagSet("sweep", flag.ContinueOnError)
	f.IntVar(&o.Scenarios, "scenarios", o.Scenarios, "run this many scenarios")
	f.BoolVar(&o.Complete, "complete", o.Complete, "fail if a supported combination has not run")
	for name, list := range map[string]*string{"operation": &o.Operation, "application": &o.Application,
		"variant": &o.Variant, "scope": &o.Scope, "fault": &o.Fault, "machine": &o.Machine} {
		f.StringVar(list, name, *list, "select these "+name+"s, separated by commas")
	}
	f.StringVar(&o.File, "file", o.File, "select faults in the files that match this regular expression")
	f.StringVar(&o.Site, "site", o.Site, "select faults in the functions that match this regular expression")
	f.StringVar(&o.Scenario, "scenario", o.Scenario, "repeat the scenario with this name until it fails")
	f.Uint64Var(&o.Seed, "seed", o.Seed, "vary the choice of scenarios")
	f.BoolVar(&o.Stop, "stop", o.Stop, "stop at the first failure")
	f.IntVar(&o.Workers, "workers", o.Workers, "run this many processes (default: one for each CPU)")
	f.StringVar(&o.Logs, "logs", o.Logs, "keep the logs of failed scenarios in this directory")
	f.StringVar(&o.JSON, "summary", o.JSON, "write the summary to this file as JSON")
	f.BoolVar(&o.Verbose, "verbose", o.Verbose, "print every scenario")
	f.StringVar(&o.Profile, "profile", o.Profile, "write a CPU profile of one worker to this file")
	return f
}

// Run runs a sweep, prints its progress and summary, and fails the test if a scenario fails. The workers run the same
// test again, so a test may call Run only once, and must do nothing else.
func Run(t *testing.T, o Options) {
	if r := run(t, o, os.Stdout); r != nil {
		if err := r.verdict(); err != nil {
			t.Fatal(err)
		}
	}
}

// run returns nil in a worker process.
func run(t *testing.T, o Options, out io.Writer) *report {
	if isWorker() {
		serve(t, o.Applications)
		return nil
	}
	for _, override := range overrides {
		_ = o.flags().Set(override[0], override[1]) // it was checked when it was parsed
	}
	f, err := newFilter(o)
	if err != nil {
		t.Fatalf("invalid filter: %v", err)
	}
	plan := newPlanner(o, f)
	next := plan.next
	if o.list != nil && o.Scenario == "" {
		left := o.list(o, f)
		o.Scenarios = min(o.Scenarios, len(left))
		next = func() (s scenario, ok bool) { s, left = left[0], left[1:]; return s, true }
	}
	if o.Scenario != "" {
		s, err := parseScenario(o.Scenario)
		if err != nil {
			t.Fatal(err)
		}
		left := o.Scenarios
		next = func() (scenario, bool) { left--; return s, left >= 0 }
		o.Stop, o.Fault = true, s.Fault
	}
	r := newReport(t.Name(), o, out)
	workers := max(1, cmp.Or(o.Workers, runtime.GOMAXPROCS(0)))
	requests, outcomes := startWorkers(t, workers, o.Profile)
	for running := 0; ; running-- {
		for ; running < workers && r.Scenarios+running < o.Scenarios && !(o.Stop && len(r.Failures) > 0); running++ {
			s, ok := next()
			if !ok {
				break
			}
			requests <- s
		}
		if running == 0 {
			break
		}
		result := <-outcomes
		plan.add(result.scenario, result.Points)
		r.add(result)
	}
	close(requests)
	r.print()
	return r
}

func startWorkers(t *testing.T, count int, profile string) (chan<- scenario, <-chan outcome) {
	requests, outcomes, dir := make(chan scenario), make(chan outcome, count), t.TempDir()
	for i := range count {
		log, err := os.OpenFile(filepath.Join(dir, fmt.Sprint(i)), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		w := &worker{log: log, args: []string{"-test.run=" + testPattern(t.Name()),
			fmt.Sprint("-test.short=", testing.Short())}}
		if i == 0 && profile != "" {
			w.args = append(w.args, "-test.cpuprofile="+profile)
		}
		t.Cleanup(func() {
			if err := cmp.Or(w.stop(), log.Close()); err != nil {
				text, _ := os.ReadFile(log.Name())
				t.Errorf("a worker failed: %v\n%s", err, text)
			}
		})
		go func() {
			for s := range requests {
				outcomes <- w.run(s)
			}
		}()
	}
	return requests, outcomes
}

// testPattern returns the argument of -run that selects only one test.
func testPattern(name string) string {
	return "^" + strings.ReplaceAll(regexp.QuoteMeta(name), "/", "$/^") + "$"
}
