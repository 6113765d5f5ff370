package lint

import (
	"path"
	"strings"
	"testing"
)

// TestExamplesCanBeCopied checks that the examples of public packages compile outside this module.
func TestExamplesCanBeCopied(t *testing.T) {
	t.Parallel()
	for _, s := range tree(t) {
		if !strings.HasPrefix(path.Base(s.path), "example") || !s.test() || strings.Contains(s.dir, "internal") {
			continue
		}
		project, _ := s.imports()
		for _, p := range project {
			if strings.Contains(p, "internal/") {
				t.Errorf("%s imports %s, which users cannot import", s.path, p)
			}
		}
	}
}

// TestFollowCommandsAreWhole checks that the commands of prime follow are not wrapped like prose, and can be pasted.
func TestFollowCommandsAreWhole(t *testing.T) {
	t.Parallel()
	const page = "docs/develop/reads.md"
	_, section, found := strings.Cut(string(files(t, page)[page]), "## Follow from the command line\n\n```sh\n")
	if !found {
		t.Fatalf("%s: the block of commands has moved", page)
	}
	block, _, _ := strings.Cut(section, "\n```")
	for line := range strings.SplitSeq(block, "\n") {
		if text := strings.TrimSpace(line); !strings.HasPrefix(text, "prime ") && !strings.HasPrefix(text, "#") {
			t.Errorf("%s: not a command: %q", page, text)
		}
	}
}
