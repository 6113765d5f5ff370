package lint

import (
	"go/ast"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// makefiles returns the text of the Makefile and of the files that it includes.
func makefiles(t *testing.T) string {
	t.Helper()
	all := files(t, "Makefile", ".mk")
	text := string(all["Makefile"])
	for _, included := range names(`(?m)^include (\S+)`, text) {
		text += string(all[included])
	}
	return text
}

// TestMakeHelpIsShort limits the targets of the Makefile itself, which `make help` shows.
func TestMakeHelpIsShort(t *testing.T) {
	t.Parallel()
	shown := names(`(?m)^([a-z0-9-]+):.* ## `, string(files(t, "Makefile")["Makefile"]))
	if len(shown) == 0 || len(shown) > 12 {
		t.Errorf("make help shows %q, want 1 to 12 targets; move the others to .ci/targets.mk", shown)
	}
}

// TestMakeHelp checks that `make help-all` has a description for every target.
func TestMakeHelp(t *testing.T) {
	t.Parallel()
	rule := regexp.MustCompile(`^([^\s#.:=][^:=]*):($|[^=])`)
	description := regexp.MustCompile(`^[a-z0-9-]+:.* ## \S`) // as the help target reads it
	described := map[string]bool{}
	for line := range strings.Lines(makefiles(t)) {
		if match := rule.FindStringSubmatch(line); match != nil {
			for _, target := range strings.Fields(match[1]) {
				described[target] = described[target] || description.MatchString(line)
			}
		}
	}
	if !described["help"] {
		t.Fatalf("no help target among %v", described)
	}
	for target, ok := range described {
		if !ok {
			t.Errorf("make %s has no description: end the line of its rule with `## Description`", target)
		}
	}
}

// TestMakeMarks checks the //make:TARGET marks by which the Makefile selects tests. A misspelt or misplaced mark
// would silently leave its test out of the target.
func TestMakeMarks(t *testing.T) {
	t.Parallel()
	selected := names(`\$\(call marked[a-z-]*,([a-z-]+)\)`, makefiles(t))
	mark := regexp.MustCompile(`^// ?make:(\S*)( [^\s']+$)?`)
	for _, s := range tree(t) {
		var testDocs []*ast.CommentGroup
		for _, d := range s.file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && s.test() && strings.HasPrefix(f.Name.Name, "Test") {
				testDocs = append(testDocs, f.Doc)
			}
		}
		for _, group := range s.file.Comments {
			for _, c := range group.List {
				match := mark.FindStringSubmatch(c.Text)
				switch {
				case match == nil:
				case !slices.Contains(testDocs, group):
					t.Errorf("%s:%d: %s is not in the doc comment of a test", s.path, s.line(c.Pos()), c.Text)
				case c.Text != "//make:"+match[1]+match[2] || !slices.Contains(selected, match[1]):
					t.Errorf("%s:%d: the Makefile selects no tests by %q", s.path, s.line(c.Pos()), c.Text)
				}
			}
		}
	}
}
