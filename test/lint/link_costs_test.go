package lint

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// linkKinds are the names of the constants that number packets and frames, by the directory of their package.
var linkKinds = map[string]*regexp.Regexp{
	"internal/net/datagram": regexp.MustCompile(`^datagram\.((?:record|chunk)[A-Z]\w*)$`),
	"internal/net/relay":    regexp.MustCompile(`^relay\.(kind[A-Z]\w*)$`),
	"transport/overlay":     regexp.MustCompile(`^overlay\.((?:packet|tell)[A-Z]\w*|[a-z]+Frame)$`),
}

// notLinkKinds are constants with such a name that are sizes.
var notLinkKinds = []string{"tellHeader"}

// TestEveryLinkKindHasACost: every kind of packet and frame on a link has a row in its package's cost test.
func TestEveryLinkKindHasACost(t *testing.T) {
	t.Parallel()
	texts := files(t, "cost_test.go")
	constants := declaredConstants(t)
	for dir, pattern := range linkKinds {
		kinds := 0
		for constant := range constants {
			m := pattern.FindStringSubmatch(constant)
			if m == nil || slices.Contains(notLinkKinds, m[1]) {
				continue
			}
			kinds++
			if !strings.Contains(string(texts[dir+"/cost_test.go"]), `{"`+m[1]+`",`) {
				t.Errorf("%s has no row in %s/cost_test.go", constant, dir)
			}
		}
		if kinds < 5 {
			t.Errorf("only %d kinds are found in %s: have they been renamed?", kinds, dir)
		}
	}
}
