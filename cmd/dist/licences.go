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

// licences writes that file for the libraries that are in any of the programs.
func (r *release) licences(programs []string, out string) error {
	versions, goVersion := map[string]string{}, ""
	for _, program := range programs {
		info, err := buildinfo.ReadFile(program)
		if err != nil {
			return err
		}
		goVersion = info.GoVersion
		for _, m := range info.Deps {
			versions[m.Path] = m.Version
		}
	}
	return create(out, func(w io.Writer) error {
		for _, module := range slices.Sorted(maps.Keys(versions)) {
			c := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", module)
			c.Dir = r.source
			dir, err := output(c)
			if err != nil {
				return err
			}
			if err := licencesOf(w, module+" "+versions[module], dir); err != nil {
				return err
			}
		}
		dir, err := output(exec.Command("go", "env", "GOROOT"))
		return errors.Join(err, licencesOf(w, "Go "+goVersion, dir))
	})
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
