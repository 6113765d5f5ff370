package lint

import (
	"bytes"
	"fmt"
	"maps"
	"regexp"
	"strings"
	"testing"
)

// TestGoVersion checks that every module requires the Go with which the workflow tests it.
func TestGoVersion(t *testing.T) {
	t.Parallel()
	workflow := files(t, "ci.yml")[".github/workflows/ci.yml"]
	image := regexp.MustCompile(`image: golang:(\d+\.\d+\.\d+)`).FindSubmatch(workflow)
	if image == nil {
		t.Fatal("the workflow must name an exact version of Go")
	}
	for path, text := range files(t, "go.mod") {
		if !bytes.Contains(text, fmt.Appendf(nil, "\ngo %s\n", image[1])) {
			t.Errorf("%s must require Go %s, with which it is tested", path, image[1])
		}
	}
}

// TestModuleOmitsArchives limits the compressed test data that go get downloads with the library. A directory with its
// own go.mod is not part of that download.
func TestModuleOmitsArchives(t *testing.T) {
	t.Parallel()
	archives := files(t, ".gz", ".xz", ".zst", ".zip", ".tar")
	for module := range files(t, "/go.mod") {
		maps.DeleteFunc(archives, func(path string, _ []byte) bool {
			return strings.HasPrefix(path, strings.TrimSuffix(module, "go.mod"))
		})
	}
	size := 0
	for path, content := range archives {
		if strings.Contains(path, "testdata/") {
			size += len(content)
		}
	}
	if size > 2<<20 {
		t.Errorf("the library's module has %d bytes of archives; add a go.mod to the directory of the large ones", size)
	}
}
