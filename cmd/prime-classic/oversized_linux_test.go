package main

import (
	"path/filepath"
	"testing"

	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
	"github.com/primebft/prime/internal/lab/proctest"
)

func TestOversizedFiles(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: it builds the program")
	}
	program := proctest.Build(t, proctest.Program{Package: "."})
	for name, limit := range map[string]string{
		addressFile: "4 MiB", "def.h": "16 MiB", ipc.Owners()[1].PublicFile(keysDir): "64 KiB",
	} {
		dir := t.TempDir()
		write(t, filepath.Join(dir, addressFile), fourServers)
		writePublicKeys(t, filepath.Join(dir, keysDir))
		proctest.SparseFile(t, filepath.Join(dir, name))
		proctest.RefusesOversized(t, dir, name, limit, program, "gen_keys")
	}
}
