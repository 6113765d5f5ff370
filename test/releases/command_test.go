package releases

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
)

var (
	commandLine = regexp.MustCompile(`(?m)^  ([a-z][a-z-]*(?: [a-z]+)?)  +[A-Z]`)
	flagLine    = regexp.MustCompile(`(?m)^  (?:-\w, |    )?--(\[no-\])?([a-z-]+(?:=\S+)?)`)
	// placeholder is help text that stands for a value without a default. Defaults are quoted or numeric.
	placeholder = regexp.MustCompile(`=[^"\d].*$`)
	// namedFlag is a flag in the changelog. One without a command belongs to the previous command.
	namedFlag = regexp.MustCompile("`(?:prime ([a-z -]+?) )?--([a-z-]+)`")
)

// TestFlags: prime has every command and flag of the latest release, with the same default, unless the changelog
// has the step for its removal.
//
//make:test-programs
func TestFlags(t *testing.T) {
	commands := [][]string{nil}
	for _, m := range commandLine.FindAllStringSubmatch(latest.prime(t, "--help"), -1) {
		commands = append(commands, strings.Fields(m[1]))
	}
	if len(commands) < 16 {
		t.Fatalf("only %d commands found: %v", len(commands), commands)
	}
	changelog, err := os.ReadFile(filepath.Join(root, "CHANGELOG.md"))
	if err != nil {
		t.Fatal(err)
	}
	removed := removedFlags(string(changelog))
	for _, command := range commands {
		has := flags(today.prime(t, append(command, "--help")...))
		for flag := range flags(latest.prime(t, append(command, "--help")...)) {
			name, _, _ := strings.Cut(flag, "=")
			if !has[flag] && !slices.Contains(removed, strings.Join(command, " ")+" --"+name) {
				t.Errorf("prime %s had the flag --%s, and has %v", strings.Join(command, " "), flag, slices.Sorted(maps.Keys(has)))
			}
		}
	}
}

// removedFlags returns the flags, each as "command --flag", for whose removal the newest release has an upgrade step.
func removedFlags(changelog string) []string {
	var removed []string
	for entry := range strings.SplitSeq(newestRelease(changelog), "\n- ") {
		subject, _, found := strings.Cut(strings.Join(strings.Fields(entry), " "), " are removed. ")
		if !found {
			continue
		}
		command := ""
		for _, m := range namedFlag.FindAllStringSubmatch(subject, -1) {
			command = cmp.Or(m[1], command)
			removed = append(removed, command+" --"+m[2])
		}
	}
	return removed
}

func TestRemovedFlags(t *testing.T) {
	t.Parallel()
	const changelog = "# Changelog\n## 2\n- `prime a --b` and `--c`, and\n  `prime d e --f` are removed. Use `--g`.\n" +
		"- `prime a --h` is new. Use it.\n- `prime a --i` and `--j` are removed.\n" +
		"\n## 1\n- `prime a --k` and `--l` are removed. Omit them.\n"
	if got := removedFlags(changelog); !slices.Equal(got, []string{"a --b", "a --c", "d e --f"}) {
		t.Errorf("found %q", got)
	}
}

func flags(help string) map[string]bool {
	found := map[string]bool{}
	for _, m := range flagLine.FindAllStringSubmatch(help, -1) {
		found[placeholder.ReplaceAllString(m[2], "=VALUE")] = true
		if m[1] != "" {
			found["no-"+m[2]] = true
		}
	}
	return found
}

// TestExitCodes: scripts see the same codes as from the latest release.
//
//make:test-programs
func TestExitCodes(t *testing.T) {
	for _, command := range []string{
		"version", "nothing", "init", "init --dir DIR/new", "init --dir DIR/new --f 99", "config check --dir DIR",
		"config check --dir DIR/new", "run --dir DIR", "status", "status --dir DIR/new",
		"submit --dir DIR --timeout 0s x", "submit --dir DIR --timeout 1ms x",
	} {
		if was, is := latest.code(t, command), today.code(t, command); was != is {
			t.Errorf("prime %s ended with exit code %d, and ends with %d", command, was, is)
		}
	}
}

// code is the exit code of a command, in which DIR is an empty folder.
func (r *release) code(t *testing.T, command string) int {
	t.Helper()
	return r.run(t, "prime", strings.Fields(strings.ReplaceAll(command, "DIR", t.TempDir()))...).Code
}

// incidental matches the fields that a status has only during or after some event, such as a file operation. A second
// run need not have the same events. TestAPI compares those that the manual shows.
var incidental = regexp.MustCompile(`^status\.(` +
	`(troubles|(unavailable|non_voting)_peers|health\.reasons|counters\.(ignored|refused))\[\]|` +
	`(work\.(file|call)|peers\[\]\.why(_tls)?)\b)`)

// TestJSON: the JSON of the latest release has the same fields with values of the same kind, whichever release's
// command asks whichever release's replica.
//
//make:test-programs
func TestJSON(t *testing.T) {
	c := newCluster(t, latest)
	c.start(latest, c.IDs...)
	was := c.fields(latest)
	maps.DeleteFunc(was, func(field string, _ bool) bool { return incidental.MatchString(field) })
	if len(was) < 50 {
		t.Fatalf("only %d fields found: %v", len(was), was)
	}
	c.demand(was, today, "today's command at a replica of "+latest.name)
	c.Stop(c.IDs...)
	c.start(today, c.IDs...)
	c.demand(was, today, "today's command")
	c.demand(was, latest, "the command of "+latest.name+" at a replica of today")
}

// demand waits until a release's command prints some fields: a replica says some things only once it has measured them.
func (c *replicas) demand(fields map[string]bool, r *release, who string) {
	c.t.Helper()
	wait.For(c.t, func() error {
		is := c.fields(r)
		missing := maps.Clone(fields)
		maps.DeleteFunc(missing, func(field string, _ bool) bool { return is[field] })
		if len(missing) > 0 {
			return fmt.Errorf("%s does not print %v", who, slices.Sorted(maps.Keys(missing)))
		}
		return nil
	})
}

// fields is what a release's command prints of r1: each field, and each with the kind of its value.
func (c *replicas) fields(r *release) map[string]bool {
	c.t.Helper()
	found := map[string]bool{}
	for _, args := range [][]string{
		{"submit", "--key", c.ClientKey(), "x"}, {"watch", "--from", "1", "--count", "1"}, {"status"},
	} {
		text := r.prime(c.t, append(args, "--json", "--dir", c.DirOf(1))...)
		collect(found, args[0], proctest.Decode[any](c.t, text))
	}
	return found
}

// collect notes the fields of a value.
func collect(found map[string]bool, path string, v any) {
	found[path] = true
	switch v := v.(type) {
	case nil:
	case map[string]any:
		for name, field := range v {
			collect(found, path+"."+name, field)
		}
	case []any:
		for _, element := range v {
			collect(found, path+"[]", element)
		}
	default:
		found[fmt.Sprintf("%s (%T)", path, v)] = true
	}
}
