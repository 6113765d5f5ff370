package main

import (
	"testing"

	"github.com/primebft/prime/apptest"
)

// TestChecker checks that the application is deterministic.
func TestChecker(t *testing.T) {
	t.Parallel()
	apptest.Check(t, func(id int, _ string) (*words, error) { return newWords(id, 1, nil, nil), nil },
		apptest.Options{Updates: []string{"one", "two", ""}, Count: 40})
}
