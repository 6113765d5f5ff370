// Command dist makes what people install, from programs that are built: archives, packages for the systems of
// Debian and Red Hat, and images for containers. The same revision gives the same bytes wherever it runs. It is a
// module of its own, so that the libraries which write packages are not Prime's.
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// release is what all files of one revision share.
type release struct {
	source  string // the project's folder
	out     string
	version string
	date    time.Time // of the revision; everything in the packages has it
	shared  []file    // what every system gets beside the program
}

// file is one file of a package.
type file struct {
	from string // on this machine
	to   string // below the folder of documents, or the archive's
	mode os.FileMode
}

func main() {
	log.SetFlags(0)
	log.SetPrefix("dist: ")
	source := flag.String("source", "../..", "root directory of a clone")
	programs := flag.String("programs", "../../dist/programs", "directory with SYSTEM-ARCHITECTURE/prime for each system")
	native := flag.String("native", "../../bin/prime", "the program for this machine, which writes its manual pages")
	out := flag.String("out", "../../dist", "output directory")
	flag.Parse()
	if err := run(*source, *programs, *native, *out); err != nil {
		log.Fatal(err)
	}
}

func run(source, programs, native, out string) error {
	work, err := os.MkdirTemp("", "prime-packaging-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	built, err := filepath.Glob(filepath.Join(programs, "*", "prime"))
	if err != nil || len(built) == 0 {
		return fmt.Errorf("%s has no programs (%v): make dist builds them", programs, err)
	}
	r, err := describe(source, native, out)
	if err != nil {
		return err
	}
	if err := r.gather(native, work); err != nil {
		return err
	}
	if err := r.licences(built, filepath.Join(work, licences)); err != nil {
		return err
	}
	r.shared = append(r.shared, file{filepath.Join(work, licences), licences, 0o644})
	var names []string
	for _, program := range built {
		system, arch, _ := strings.Cut(filepath.Base(filepath.Dir(program)), "-")
		made, err := r.forSystem(program, system, arch)
		if err != nil {
			return fmt.Errorf("%s-%s: %w", system, arch, err)
		}
		names = append(names, made...)
	}
	return r.sums(names)
}

// forSystem makes all files for one system, and returns their names.
func (r *release) forSystem(program, system, arch string) ([]string, error) {
	name := fmt.Sprintf("prime-%s-%s-%s", r.version, system, arch)
	names := []string{name + ".tar.gz"}
	if err := r.archive(names[0], name, program); err != nil {
		return nil, err
	}
	if system != "linux" {
		return names, nil
	}
	minimal := fmt.Sprintf("prime-minimal-%s-%s-%s", r.version, system, arch)
	names = append(names, minimal+".tar.gz")
	if err := r.archive(minimal+".tar.gz", minimal, program+"-minimal"); err != nil {
		return nil, err
	}
	packages, err := r.packages(program, arch)
	if err != nil {
		return nil, err
	}
	image := fmt.Sprintf("prime-%s-image-%s.tar", r.version, arch)
	return append(append(names, packages...), image), r.image(image, program, arch)
}

// describe asks the program for its version, and the clone for the date.
func describe(source, native, out string) (*release, error) {
	r := &release{source: source, out: out}
	text, err := output(exec.Command(native, "version", "--json"))
	if err != nil {
		return nil, err
	}
	var known struct {
		Version, Revision string
		Modified          bool
	}
	if err := json.Unmarshal([]byte(text), &known); err != nil {
		return nil, fmt.Errorf("prime version: %w", err)
	}
	r.version = known.Version
	if known.Modified {
		log.Printf("these files are of revision %s with changes, so nobody can build them again", known.Revision)
	}
	if text, err = output(exec.Command("git", "-C", source, "log", "-1", "--format=%ct")); err != nil {
		return nil, err
	}
	seconds, err := strconv.ParseInt(text, 10, 64)
	r.date = time.Unix(seconds, 0).UTC()
	return r, err
}

// output is what a command prints, without the last line break.
func output(c *exec.Cmd) (string, error) {
	c.Stderr = os.Stderr
	text, err := c.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w", strings.Join(c.Args, " "), err)
	}
	return strings.TrimSpace(string(text)), nil
}

// gather lists what every system gets beside the program: the manual, examples, manual pages, completion, licences.
func (r *release) gather(native, work string) error {
	if _, err := output(exec.Command(native, "manpages", "--out", work, "--date",
		strconv.FormatInt(r.date.Unix(), 10))); err != nil {
		return err
	}
	// What git does not know may lie around.
	known, err := output(exec.Command("git", "-C", r.source, "ls-files", "--stage", "--", "docs", "examples", "README.md",
		"CHANGELOG.md", "LICENSE"))
	if err != nil {
		return err
	}
	for line := range strings.Lines(known) {
		stage, path, _ := strings.Cut(strings.TrimSpace(line), "\t")
		mode := os.FileMode(0o644)
		if strings.HasPrefix(stage, "100755 ") { // it can be run, whatever the modes in this checkout
			mode = 0o755
		}
		r.shared = append(r.shared, file{filepath.Join(r.source, path), path, mode})
	}
	for _, pattern := range []string{"man1/*", "completion/*"} {
		made, err := filepath.Glob(filepath.Join(work, pattern))
		if err != nil || len(made) == 0 {
			return fmt.Errorf("nothing was made for %s: %v", pattern, err)
		}
		for _, from := range made {
			r.shared = append(r.shared, file{from, filepath.Join(filepath.Dir(pattern), filepath.Base(from)), 0o644})
		}
	}
	return nil
}
