package main

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"
)

var rewrite = flag.Bool("rewrite", false, "regenerate docs/reference/cli.md")

// TestHelpGroupsCommandsByTask checks that prime --help lists every command under the heading of a task.
func TestHelpGroupsCommandsByTask(t *testing.T) {
	t.Parallel()
	var headings []string
	sections := map[string]string{}
	for section := range strings.SplitSeq(must(t, "--help"), "\n\n") {
		if heading, commands, _ := strings.Cut(section, "\n"); strings.HasSuffix(heading, "ommands:") {
			headings = append(headings, heading)
			sections[heading] = "\n" + commands
		}
	}
	var want []string // a command without a group would add the heading "Commands:"
	for _, group := range []struct{ heading, command string }{
		{"Basic commands:", "init"},
		{"Setup commands:", "join"},
		{"Operation commands:", "change sign"},
		{"Client commands:", "verify"},
		{"Recovery commands:", "restore"},
		{"Overlay network commands:", "topology make"},
		{"Testing and analysis commands:", "variant"},
	} {
		want = append(want, group.heading)
		if !strings.Contains(sections[group.heading], "\n  "+group.command+" ") {
			t.Errorf("%s is not listed under %q:%s", group.command, group.heading, sections[group.heading])
		}
	}
	if !slices.Equal(headings, want) {
		t.Errorf("headings are %q, want %q", headings, want)
	}
}

// TestHintForTheCImplementation checks that the C implementation's command line leads to the equivalent command.
func TestHintForTheCImplementation(t *testing.T) {
	t.Parallel()
	const page = "docs/operate/from-c.md"
	for _, args := range [][]string{{"-i"}, {"-i", "1"}, {"-i", "2", "-g", "2"}} {
		r := command(args...)
		if r.code != exitUsage || r.out != "" || !strings.Contains(r.err, "prime run --dir") ||
			!strings.Contains(r.err, page) {
			t.Errorf("%q: %+v", args, r)
		}
	}
	for _, args := range [][]string{{"-x"}, {"submit", "--", "-i"}} {
		if r := command(args...); r.code != exitUsage || strings.Contains(r.err, page) {
			t.Errorf("%q: %+v", args, r)
		}
	}
}

// TestCLIReference fails when the generated part of docs/reference/cli.md differs from the help. To regenerate it, run
// go test ./cmd/prime -run TestCLIReference -rewrite.
func TestCLIReference(t *testing.T) {
	t.Parallel()
	const marker = "<!-- Generated below this line: go test ./cmd/prime -run TestCLIReference -rewrite -->\n\n"
	parser, err := kong.New(new(cli), kong.Name("prime"), kong.NoDefaultHelp())
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.FromSlash("../../docs/reference/cli.md")
	page, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	introduction, got, found := strings.Cut(string(page), marker)
	if !found {
		t.Fatalf("%s lacks the line %s", file, marker)
	}
	want := cliReference(parser.Model.Node)
	if *rewrite {
		if err := os.WriteFile(file, []byte(introduction+marker+want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if got != want {
		t.Errorf("%s is out of date; run go test ./cmd/prime -run TestCLIReference -rewrite", file)
	}
}
