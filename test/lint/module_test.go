package lint

import (
	"go/version"
	"regexp"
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
