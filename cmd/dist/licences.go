package main

import (
	"debug/buildinfo"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// licences is the file with the licences of all libraries: whoever passes the program on has to pass them on, too.
const licences = "LICENSES.libraries"

// module is Prime's own module. prime-etcd depends on it, and LICENSE covers it.
const module = "github.com/primebft/prime"

// licences writes LICENSES.libraries for the libraries that are in any of the programs below the directory programs.
func (r *release) licences(programs, out string) error {
	dirs, goVersion := map[string]string{}, "" // by "PATH VERSION"
	for _, name := range append([]string{classicProgram}, programNames...) {
		built, err := filepath.Glob(filepath.Join(programs, "*", name))
		if err != nil {
			return err
		}
		for _, program := range built {
			info, err := buildinfo.ReadFile(program)
			if err != nil {
				return err
			}
			goVersion = info.GoVersion
			if err := r.libraries(name, info, dirs); err != nil {
				return err
			}
		}
	}
	return create(out, func(w io.Writer) error {
		for _, library := range slices.Sorted(maps.Keys(dirs)) {
			if err := licencesOf(w, library, dirs[library]); err != nil {
				return err
			}
		}
		dir, err := output(exec.Command("go", "env", "GOROOT"))
		return errors.Join(err, licencesOf(w, "Go "+goVersion, dir))
	})
}

// libraries adds the source directories of a program's libraries to dirs. It asks the program's own module, because
// the programs may use different versions of a library.
func (r *release) libraries(name string, info *buildinfo.BuildInfo, dirs map[string]string) error {
	c := exec.Command("go", "list", "-m", "-f", "{{.Path}} {{.Version}}\t{{.Dir}}")
	c.Dir = filepath.Join(r.source, "cmd", name)
	for _, m := range info.Deps {
		if m.Path != module {
			c.Args = append(c.Args, m.Path)
		}
	}
	text, err := output(c)
	for line := range strings.Lines(text) {
		library, dir, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		dirs[library] = dir
	}
	return err
}

func licencesOf(w io.Writer, name, dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	found := false
	for _, e := range entries { // in the order of their names
		upper := strings.ToUpper(e.Name())
		if e.IsDir() || !strings.HasPrefix(upper, "LICEN") && !strings.HasPrefix(upper, "NOTICE") &&
			!strings.HasPrefix(upper, "COPYING") {
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			return err
		}
		found = true
		fmt.Fprintf(w, "======== %s: %s\n\n%s\n", name, e.Name(), text)
	}
	if !found {
		return fmt.Errorf("%s has no licence in %s", name, dir)
	}
	return nil
}
