package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
)

// results are all runs, as --json prints them and --add keeps them.
type results struct {
	Versions map[string]string `json:"versions"` // by engine
	Payload  int               `json:"payload_bytes"`
	Runs     []run             `json:"runs"`
	file     string            // "": none
}

// readResults begins with what a file has, if it exists.
func readResults(file string, payload int) (*results, error) {
	r := &results{file: file, Payload: payload}
	if file != "" {
		text, err := os.ReadFile(file)
		if err == nil {
			err = json.Unmarshal(text, r)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("--add %s: %w: give results of this command, or a new file", file, err)
		}
	}
	if r.Payload != payload {
		return nil, fmt.Errorf("--add %s: it has results of updates of %d bytes, and --payload is %d: give a new file",
			file, r.Payload, payload)
	}
	r.Versions = versions()
	return r, nil
}

// versions are those that this program was built with.
func versions() map[string]string {
	found := map[string]string{}
	info, _ := debug.ReadBuildInfo()
	for _, e := range engines() {
		found[e.name] = "this tree"
		for _, m := range info.Deps {
			if m.Path == e.module && m.Replace == nil {
				found[e.name] = m.Version
			}
		}
	}
	return found
}

// add takes runs, and saves everything at once: whoever interrupts a long comparison loses nothing.
func (r *results) add(runs []run) error {
	r.Runs = append(r.Runs, runs...)
	if r.file == "" {
		return nil
	}
	f, err := os.CreateTemp(filepath.Dir(r.file), ".peers-*")
	if err != nil {
		return err
	}
	if err := errors.Join(r.write(f), f.Close()); err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return os.Rename(f.Name(), r.file)
}

func (r *results) write(w io.Writer) error {
	lines := json.NewEncoder(w)
	lines.SetIndent("", "  ")
	return lines.Encode(r)
}

// commits returns the other commits of Prime that have results.
func (r *results) commits() (list []string) {
	for _, run := range r.Runs {
		if _, commit := splitRevision(run.Part); commit != "" && !slices.Contains(list, commit) {
			list = append(list, commit)
		}
	}
	return list
}

// of are the successful runs of a part.
func (r *results) of(name string, attacked bool) (list []run) {
	for _, run := range r.Runs {
		if run.Part == name && run.Attacked == attacked && !run.failed() {
			list = append(list, run)
		}
	}
	return list
}

// best returns the engine's part with the highest median throughput under a load, and its runs, if there are any.
func (r *results) best(durable bool, w workload, engine string) (best part, runs []run) {
	for _, p := range w.parts(durable, engine) {
		if other := r.of(p.name, false); runs == nil || middle(other, perS) > middle(runs, perS) {
			best, runs = p, other
		}
	}
	return best, runs
}

// middle is the median of one figure over some runs; of two in the middle, their mean.
func middle(runs []run, figure func(run) float64) float64 {
	if len(runs) == 0 {
		return 0
	}
	var sorted []float64
	for _, r := range runs {
		sorted = append(sorted, figure(r))
	}
	slices.Sort(sorted)
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}
