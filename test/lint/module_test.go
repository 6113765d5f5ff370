package lint

import (
	"bytes"
	"fmt"
	"go/version"
	"maps"
	"regexp"
	"strings"
	"testing"
)

// leastGo is the first Go without the known faults of crypto/tls, on which every link between replicas and clients
// stands.
const leastGo = "go1.26.6"

// TestGoVersion: no Go that is too old builds the project.
func TestGoVersion(t *testing.T) {
	t.Parallel()
	line := regexp.MustCompile(`(?m)^go (\S+)$`).FindSubmatch(files(t, "go.mod")["go.mod"])
	if line == nil {
		t.Fatal("go.mod names no version of Go")
	}
	if got := "go" + string(line[1]); version.Compare(got, leastGo) < 0 {
		t.Errorf("go.mod allows %s: %s is the first without known faults in crypto/tls", got, leastGo)
	}
}

// TestOldestGoIsTested: the workflow tests each module with the oldest Go that its go.mod allows. The library has a job
// for that, because a higher version would be forced on its users. All other modules require the Go of the main job.
func TestOldestGoIsTested(t *testing.T) {
	t.Parallel()
	workflow := files(t, "ci.yml")[".github/workflows/ci.yml"]
	image := regexp.MustCompile(`image: golang:(\d+\.\d+\.\d+)`).FindSubmatch(workflow)
	if image == nil || !bytes.Contains(workflow, []byte("run: make oldest-go\n")) {
		t.Fatal("the workflow must name an exact version of Go, and run make oldest-go")
	}
	for path, text := range files(t, "/go.mod") {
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
