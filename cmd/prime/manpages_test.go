package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestManpages: every command has a page, and man finds nothing wrong with any.
func TestManpages(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	dir := t.TempDir()
	must(t, "manpages", "--out", dir, "--date", "1700000000")
	pages, err := filepath.Glob(filepath.Join(dir, "man1", "*.1"))
	if err != nil || len(pages) < 20 {
		t.Fatalf("%d pages, %v", len(pages), err)
	}
	text, err := os.ReadFile(filepath.Join(dir, "man1", "prime-change.1"))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"\nprime change sign ", "\n.TP\n.BI \"\\-\\-operator\\-key\" \"=FILE\"\n",
		"\n.nf\nprime change \\-\\-dir demo "} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the page of prime change lacks %q:\n%s", want, text)
		}
	}
	man, err := exec.LookPath("man")
	if err != nil {
		t.Skip("man is not installed")
	}
	for _, page := range pages {
		c := exec.CommandContext(t.Context(), man, "--warnings", "-l", page)
		c.Env = append(os.Environ(), "MANWIDTH=100", "LC_ALL=C.UTF-8", "MANROFFOPT=")
		var complaints strings.Builder
		c.Stderr = &complaints
		if text, err := c.Output(); err != nil || complaints.Len() > 0 || !strings.Contains(string(text), "EXIT STATUS") {
			t.Errorf("%s: %v\n%s%s", page, err, &complaints, text)
		}
	}
}

// completed is what a shell offers behind a command line, one a line.
var completed = map[string]string{
	"bash": `source "$1"; shift; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _prime; printf '%s\n' "${COMPREPLY[@]}"`,
	"zsh": `compdef() { :; }; _files() { print files; }
		_describe() { [[ $1 = -o ]] && shift; print -l -- ${${(P)2}%%:*}; }
		source "$1"; shift; words=("$@"); CURRENT=$#; _prime`,
	"fish": `source $argv[1]; complete -C "$(string join -- ' ' $argv[2..])" | string replace -r '\t.*' ''`,
}

// TestCompletion: the shells themselves offer commands, flags and values where they can be typed.
func TestCompletion(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	dir := t.TempDir()
	must(t, "manpages", "--out", dir)
	for shell, script := range completed {
		t.Run(shell, func(t *testing.T) {
			t.Parallel()
			path, err := exec.LookPath(shell)
			if err != nil {
				t.Skip(shell + " is not installed")
			}
			for line, want := range map[string]struct{ offered, not string }{
				"prime st":                          {"status", "stall-watch"},
				"prime config ch":                   {"check", "status"},
				"prime change ":                     {"sign", "status"},
				"prime change --op":                 {"--operator-key", "--quorum-of"},
				"prime change sign --op":            {"--operator-key", "--survivors"},
				"prime --log-level debug run --d":   {"--dir", "--puppet"},
				"prime init --preset w":             {"wan", "--dir"},
				"prime --log-level ":                {"warn", "status"},
				"prime status --dir config --js":    {"--json", "check"},
				"prime init --dir c --storage ephe": {"ephemeral", "automatic"},
			} {
				words := append([]string{filepath.Join(dir, "completion", shell)}, strings.Split(line, " ")...)
				args := append([]string{"-c", script}, words...)
				if shell != "fish" { // which has no $0
					args = append([]string{"-c", script, shell}, words...)
				}
				out, err := exec.CommandContext(t.Context(), path, args...).CombinedOutput()
				offered := "\n" + string(out)
				if err != nil || !strings.Contains(offered, "\n"+want.offered+"\n") ||
					strings.Contains(offered, "\n"+want.not+"\n") {
					t.Errorf("%q: %v, want %s and not %s:%s", line, err, want.offered, want.not, offered)
				}
			}
		})
	}
}
