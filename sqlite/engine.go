package sqlite

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"

	lib "modernc.org/sqlite/lib"

	"github.com/primebft/prime/config"
)

// Versions of SQLite differ in their steps, plans and even results, so each application version has exactly one.
// docs/operate/upgrade.md has the procedure for a change, and docs/spec/sqlite-file.md its reasons.

// firstEngine executes the application versions before the first entry of Rules.SQLite. It never changes.
const firstEngine = "3.54.1"

// linkedEngine is the SQLite of this program. Only tests change it.
var linkedEngine = lib.SQLITE_VERSION

// testedSource identifies the C source that the tested modules translate.
const testedSource = "2026-10-16 14:45:20 555e07ef33f69a0957d24d8e555b702464a131d6f1607f4c3c1e4551e8e6ca76"

// testedModules are those of go.mod. Another release can have the same SQLite with other compile options, and this
// package reads its internal structures. The translated code works only with the libc for which it was generated.
var testedModules = []debug.Module{
	{Path: "modernc.org/sqlite", Version: "v1.64.0"},
	{Path: "modernc.org/libc", Version: "v1.80.1"},
}

// checkBuild returns a problem unless the program has the tested SQLite, and the rules have a use for it.
func (r *Rules) checkBuild() *config.Problem {
	var modules []*debug.Module
	if info, ok := debug.ReadBuildInfo(); ok { // other build systems omit it
		modules = info.Deps
	}
	return cmp.Or(checkModules(modules, lib.SQLITE_SOURCE_ID), r.checkEngines())
}

func checkModules(linked []*debug.Module, source string) *config.Problem {
	var untested []string
	command := "go mod edit"
	for _, tested := range testedModules {
		command += fmt.Sprintf(" -replace %[1]s=%[1]s@%s", tested.Path, tested.Version)
		i := slices.IndexFunc(linked, func(m *debug.Module) bool { return m.Path == tested.Path })
		if i < 0 {
			continue
		}
		if m := cmp.Or(linked[i].Replace, linked[i]); m.Path != tested.Path || m.Version != tested.Version {
			untested = append(untested, m.Path+" "+m.Version)
		}
	}
	if len(untested) == 0 && source != testedSource {
		untested = append(untested, "SQLite "+source)
	}
	if len(untested) == 0 {
		return nil
	}
	return &config.Problem{
		What: "the program was built with the untested " + strings.Join(untested, " and ") +
			", so its results could differ from those of other replicas",
		Remedy: "run `" + command + " && go mod tidy`, and build it again",
	}
}

// engineOf returns the SQLite that executes an application version.
func (r *Rules) engineOf(version int) string {
	for ; version >= 0; version-- {
		if engine, ok := r.SQLite[version]; ok {
			return engine
		}
	}
	return firstEngine
}

// checkEngines returns a problem if the program could execute no application version, or Rules.SQLite is invalid.
func (r *Rules) checkEngines() *config.Problem {
	for _, version := range slices.Sorted(maps.Keys(r.SQLite)) {
		switch engine := r.SQLite[version]; {
		case version < 0 || version >= len(r.Migrations):
			return &config.Problem{What: fmt.Sprintf("Rules.SQLite has application version %d, which has no migration",
				version), Remedy: "append a migration, which may be empty"}
		case !engineVersion.MatchString(engine):
			return &config.Problem{What: fmt.Sprintf("Rules.SQLite has the invalid version %q", engine),
				Remedy: "write a version of SQLite, such as " + firstEngine}
		}
	}
	for version := range r.Migrations {
		if r.engineOf(version) == linkedEngine {
			return nil
		}
	}
	return &config.Problem{
		What: "the program has SQLite " + linkedEngine + ", and Rules.SQLite gives it no application version",
		Remedy: fmt.Sprintf("in a new service, set Rules.SQLite to map[int]string{0: %q}; otherwise follow "+
			"docs/operate/upgrade.md#change-the-version-of-sqlite", linkedEngine),
	}
}

var engineVersion = regexp.MustCompile(`^3\.\d+\.\d+$`)

// mayExecute fails the DB unless this program may execute the records of the current application version.
func (db *DB) mayExecute(s state) error {
	version := max(db.version, s.attempted-1)
	switch engine := db.rules.engineOf(version); {
	case engine != linkedEngine:
		return db.stop(&config.Problem{File: db.path,
			What: fmt.Sprintf("application version %d needs SQLite %s, and this program has %s", version, engine,
				linkedEngine),
			Remedy: "start the build with SQLite " + engine})
	case db.trust != trusted:
		return db.stop(fmt.Errorf("cannot use the %s: another program has written to it; restart, so that it is "+
			"rebuilt from the cluster", db))
	}
	return nil
}
