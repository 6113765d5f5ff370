package sweep

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"time"
)

const (
	progressEvery = 10 * time.Second
	printedLogs   = 3   // failures whose log is printed; all logs are kept in files
	printedLines  = 400 // from the end of each
)

// report counts the outcomes of a sweep. Its exported fields are the JSON summary.
type report struct {
	Scenarios  int            `json:"scenarios"`
	NoFault    int            `json:"runs_without_fault"`
	Unreached  int            `json:"runs_that_missed_their_point"`
	CPUSeconds float64        `json:"cpu_seconds"`
	Cells      map[string]int `json:"cells"` // by operation, application, fault and scope
	Variants   map[string]int `json:"variants"`
	Followers  int            `json:"faults_at_followers"`
	Failures   []failure      `json:"failures"`

	test           string
	options        Options
	out            io.Writer
	calls          map[string]bool // that were seen; true if a fault was injected there
	begun, printed time.Time
}

type failure struct {
	Scenario string `json:"scenario"`
	Cause    string `json:"cause"`
	Log      string `json:"log"` // a path
}

func newReport(test string, o Options, out io.Writer) *report {
	return &report{test: test, options: o, out: out, Cells: map[string]int{}, Variants: map[string]int{},
		Failures: []failure{}, calls: map[string]bool{}, begun: time.Now(), printed: time.Now()}
}

func cell(names ...string) string { return strings.Join(names, ",") }

func (r *report) add(o outcome) {
	s := o.scenario
	r.CPUSeconds += o.CPU.Seconds()
	for _, p := range o.Points {
		if call := p.call(); !r.calls[call] {
			r.calls[call] = false
		}
	}
	switch {
	case s.Fault == noFault:
		if r.NoFault++; r.options.Fault == noFault {
			r.Scenarios++
		}
	case !o.Reached && o.Failure == "":
		r.Unreached++
	default:
		r.Scenarios++
		r.Cells[cell(s.Operation, s.Application, s.Fault, s.Scope)]++
		r.Variants[s.Variant]++
		if r.calls[s.Point.call()] = true; s.Point.Machine == followerName {
			r.Followers++
		}
	}
	if o.Failure != "" {
		r.fail(o)
	} else if r.options.Verbose {
		if r.options.Scenario != "" {
			fmt.Fprint(r.out, o.log)
		}
		fmt.Fprintf(r.out, "ok %v (%d ms, fault injected: %t)\n", s, o.CPU.Milliseconds(), o.Reached)
	}
	if time.Since(r.printed) >= progressEvery {
		r.printed = time.Now()
		fmt.Fprintf(r.out, "sweep: %d of %d scenarios, %d failed, after %v\n", r.Scenarios, r.options.Scenarios,
			len(r.Failures), time.Since(r.begun).Round(time.Second))
	}
}

func (r *report) fail(o outcome) {
	f := failure{Scenario: o.scenario.String(), Cause: strings.ReplaceAll(o.Failure, "\n", " ")}
	dir, _ := os.Getwd() // the test's package
	head := fmt.Sprintf("FAILED %s\n  cause: %s\n  repeat: go test -C %s -run '%s' -scenarios=20 -scenario=%s\n",
		f.Scenario, f.Cause, dir, testPattern(r.test), f.Scenario)
	var err error
	if f.Log, err = r.save(head + o.log); err != nil {
		f.Log = fmt.Sprint("not saved: ", err)
	}
	if r.Failures = append(r.Failures, f); len(r.Failures) <= printedLogs {
		log, _, _ := strings.Cut(o.log, stacksHeading)
		lines := strings.Split(log, "\n")
		fmt.Fprintf(r.out, "    %s\n", strings.Join(lines[max(0, len(lines)-printedLines):], "\n    "))
	}
	fmt.Fprintf(r.out, "%s  log: %s\n", head, f.Log)
}

func (r *report) save(log string) (path string, err error) {
	if r.options.Logs == "" {
		if r.options.Logs, err = os.MkdirTemp("", "prime-sweep-"); err != nil {
			return "", err
		}
	}
	path = filepath.Join(r.options.Logs, fmt.Sprintf("%d.log", len(r.Failures)+1))
	return path, errors.Join(os.MkdirAll(r.options.Logs, 0o755), os.WriteFile(path, []byte(log), 0o644))
}

// print prints the counts by operation, application and fault.
func (r *report) print() {
	if r.options.list != nil {
		fmt.Fprintf(r.out, "sweep: %d scenarios, %d failed; %v, %.0f CPU-seconds\n", r.Scenarios, len(r.Failures),
			time.Since(r.begun).Round(time.Second), r.CPUSeconds)
		return
	}
	w := tabwriter.NewWriter(r.out, 0, 0, 2, ' ', 0)
	totals := map[string]int{}
	fmt.Fprintf(w, "\noperation\tapplication\t%s\ttotal\n", strings.Join(faults, "\t"))
	for _, op := range operations {
		for _, a := range r.options.Applications {
			row, sum := "", 0
			for _, fault := range faults {
				count := 0
				for _, scope := range scopes {
					n := r.Cells[cell(op.name, a.Name, fault, scope)]
					count += n
					totals[scope] += n
				}
				totals[fault] += count
				row, sum = fmt.Sprint(row, count, "\t"), sum+count
			}
			if sum > 0 {
				fmt.Fprintf(w, "%s\t%s\t%s%d\n", op.name, a.Name, row, sum)
			} else if !op.supports(a) && r.options.Complete {
				fmt.Fprintf(w, "%s\t%s\t%snot supported\n", op.name, a.Name, strings.Repeat("-\t", len(faults)))
			}
		}
	}
	_ = w.Flush()
	hit := 0
	for _, injected := range r.calls {
		if injected {
			hit++
		}
	}
	fmt.Fprintf(r.out, "\nfaults: %s\nscopes: %s; %d at the follower\nvariants: %s\n", counts(faults, totals),
		counts(scopes, totals), r.Followers, counts(variants, r.Variants))
	fmt.Fprintf(r.out, "call sites and damaged files: %d of %d; empty cells: %d\n", hit, len(r.calls), len(r.empty()))
	fmt.Fprintf(r.out, "sweep: %d scenarios, %d failed; %d runs without a fault, %d that missed their point; "+
		"%v, %.0f CPU-seconds\n", r.Scenarios, len(r.Failures), r.NoFault, r.Unreached,
		time.Since(r.begun).Round(time.Second), r.CPUSeconds)
}

func counts(names []string, by map[string]int) string {
	var list []string
	for _, name := range names {
		list = append(list, fmt.Sprint(name, " ", by[name]))
	}
	return strings.Join(list, ", ")
}

// empty returns the supported cells in which no scenario has run.
func (r *report) empty() (cells []string) {
	for _, op := range operations {
		for _, a := range r.options.Applications {
			for _, fault := range faults {
				for _, scope := range scopes {
					name := cell(op.name, a.Name, fault, scope)
					if op.supports(a) && !op.onRequest && (fault != damage || scope != scopeAll) && r.Cells[name] == 0 {
						cells = append(cells, name)
					}
				}
			}
		}
	}
	return cells
}

// verdict writes the JSON summary, and returns why the sweep has failed.
func (r *report) verdict() error {
	if path := r.options.JSON; path != "" {
		text, err := json.MarshalIndent(r, "", "  ")
		if err = errors.Join(err, os.WriteFile(path, text, 0o644)); err != nil {
			return fmt.Errorf("cannot write the summary: %w", err)
		}
	}
	switch {
	case len(r.Failures) > 0:
		return fmt.Errorf("%d scenarios failed; their logs are in %s", len(r.Failures), r.options.Logs)
	case r.Scenarios == 0:
		return errors.New("no fault was injected: no file operation matches the filters or the scenario; check the " +
			"names, and select by -file or -site if the call has moved")
	case r.options.Complete && r.Unreached > r.Scenarios/5:
		return fmt.Errorf("%d runs missed their point; check that site and pattern give stable names", r.Unreached)
	case r.options.Complete && len(r.empty()) > 0:
		return fmt.Errorf("no scenario ran for %s; run more scenarios", strings.Join(r.empty(), " "))
	}
	return nil
}
