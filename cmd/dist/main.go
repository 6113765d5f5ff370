// Command dist makes what people install, from programs that are built: archives, packages for the systems of
// Debian and Red Hat, and images for containers. The same revision gives the same bytes wherever it runs. It is a
// module of its own, so that the libraries which write packages are not Prime's.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// release is what all files of one revision share.
type release struct {
	source  string // the project's folder
	out     string
	work    string // temporary directory for generated files
	version string
	date    time.Time // of the revision; everything in the packages has it
	shared  []file    // what every system gets beside the programs
}

// programNames are the programs of a release. Each is built in the directory of that name in cmd.
var programNames = []string{"prime", "prime-etcd"}

// file is one file of a package.
type file struct {
	from string // on this machine; for a symbolic link, its target
	to   string // below the folder of documents, or the archive's
	mode os.FileMode
}

// variant is the full or the minimal build. Both install the same paths, so they share the units. Their packages
// conflict, and neither replaces or provides the other, so an upgrade never switches between them.
type variant struct {
	name, conflicts string   // package names
	note            string   // ends the package's description
	programs        []file   // for the PATH
	libraries       []file   // for libraryDir; images do not have them
	units           []string // in addition to those of every package
}

func main() {
	log.SetFlags(0)
	log.SetPrefix("dist: ")
	source := flag.String("source", "../..", "root directory of a clone")
	programs := flag.String("programs", "../../dist/programs", "directory with the programs in SYSTEM-ARCHITECTURE/")
	native := flag.String("native", "../../bin/prime",
		"prime for this machine, with prime-etcd in the same directory; they write their manual pages")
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
	r.work = work
	if err := r.gather(filepath.Dir(native)); err != nil {
		return err
	}
	if err := r.licences(programs, filepath.Join(work, licences)); err != nil {
		return err
	}
	r.shared = append(r.shared, file{filepath.Join(work, licences), licences, 0o644})
	var names []string
	for _, program := range built {
		system, arch, _ := strings.Cut(filepath.Base(filepath.Dir(program)), "-")
		made, err := r.forSystem(filepath.Dir(program), system, arch)
		if err != nil {
			return fmt.Errorf("%s-%s: %w", system, arch, err)
		}
		names = append(names, made...)
	}
	return r.sums(names)
}

// forSystem makes all files for one system from the programs in dir, and returns their names.
func (r *release) forSystem(dir, system, arch string) ([]string, error) {
	var full, minimal []file
	for _, name := range programNames {
		program := filepath.Join(dir, name)
		if _, err := os.Stat(program); errors.Is(err, fs.ErrNotExist) {
			log.Printf("the files for %s-%s lack %s: do not publish them", system, arch, name)
			continue
		}
		full, minimal = append(full, file{program, name, 0o755}), append(minimal, file{program + "-minimal", name, 0o755})
	}
	if system != "linux" {
		name := fmt.Sprintf("prime-%s-%s-%s", r.version, system, arch)
		return []string{name + ".tar.gz"}, r.archive(name, full)
	}
	var names []string
	for _, v := range []variant{
		{name: "prime", conflicts: "prime-minimal", programs: full, libraries: r.classic(dir), units: []string{classicUnit}},
		{name: "prime-minimal", conflicts: "prime", programs: minimal,
			note: "\nThis build omits the simulator, benchmarks, fault injection and old protocols."},
	} {
		archive := fmt.Sprintf("%s-%s-linux-%s", v.name, r.version, arch)
		image := fmt.Sprintf("%s-%s-image-%s.tar", v.name, r.version, arch)
		packages, err := r.packages(v, arch)
		err = errors.Join(err, r.archive(archive, slices.Concat(v.programs, v.libraries)), r.image(image, v, arch))
		if err != nil {
			return nil, err
		}
		names = append(append(names, packages...), archive+".tar.gz", image)
	}
	return names, nil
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

// gather lists the manual, the examples, and the manual pages and completion scripts of the programs in bin.
func (r *release) gather(bin string) error {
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
	for _, name := range programNames {
		if err := r.generate(filepath.Join(bin, name), name); err != nil {
			return err
		}
	}
	return nil
}

// generate has a program write its manual pages and completion scripts, and lists them.
func (r *release) generate(program, name string) error {
	out := filepath.Join(r.work, name)
	date := strconv.FormatInt(r.date.Unix(), 10)
	if _, err := output(exec.Command(program, "manpages", "--out", out, "--date", date)); err != nil {
		return err
	}
	for _, dir := range [][2]string{{"man1", "man1"}, {"completion", completionDir(name)}} {
		made, err := filepath.Glob(filepath.Join(out, dir[0], "*"))
		if err != nil || len(made) == 0 {
			return fmt.Errorf("%s wrote nothing to %s: %v", program, dir[0], err)
		}
		for _, from := range made {
			r.shared = append(r.shared, file{from, dir[1] + "/" + filepath.Base(from), 0o644})
		}
	}
	return nil
}

// completionDir is where an archive has a program's completion scripts, each named after its shell.
func completionDir(program string) string {
	if program == "prime" {
		return "completion"
	}
	return "completion/" + program
}
