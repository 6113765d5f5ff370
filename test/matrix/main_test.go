// Package matrix tests which settings of a replica work together. Real processes cover every pair of storage mode,
// transport, kind of application and client port, through a restart, a reconfiguration and a key rotation.
// testdata/pairs.txt shows the operations that each pair allows, in a cluster without resets. It and the refusals in
// docs/reference/configuration.md are generated from the same table. Some pairs need internal packages: only prime run
// serves the application socket, and it has no equivalent of WithTransport or WithoutClients.
//
// The clusters have the shared settings of prime init, and a listed client signs their updates. The exceptions are in
// layout.replicasSubmit.
package matrix

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/proctest"
)

// patience limits the wait for something that must happen.
const patience = 3 * time.Minute

// overlayVariable names a file for go build -overlay, with which the programs are built: see TestPlantedBugs.
const overlayVariable = "PRIME_MATRIX_OVERLAY"

// root is the module's directory.
var root = filepath.Join("..", "..")

func TestMain(m *testing.M) { os.Exit(proctest.Main(m)) }

// program returns the path of prime or of member.
func program(t *testing.T, name string) string {
	t.Helper()
	pkg := map[string]string{"prime": proctest.Prime.Package, "member": "./member"}[name]
	return proctest.Build(t, proctest.Program{Package: pkg, Flags: []string{"-overlay=" + os.Getenv(overlayVariable)}})
}

// within is a context for something that must happen.
func within(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
