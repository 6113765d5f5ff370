package main

import (
	"path/filepath"
	"testing"

	"github.com/primebft/prime/apptest"
)

// TestChecker checks that the application is deterministic, and that its snapshots are complete.
func TestChecker(t *testing.T) {
	if testing.Short() {
		t.Skip("writes many files")
	}
	t.Parallel()
	apptest.Check(t, func(_ int, dir string) (*words, error) { return load(filepath.Join(dir, "words.json")) },
		apptest.Options{Updates: []string{"one", "two", "", "not UTF-8: \xff"}, Count: 20})
}
