package apps

import (
	"log/slog"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/apptest"
	"github.com/primebft/prime/config"
)

// TestChecker runs the application checker on the built-in applications.
func TestChecker(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	for _, kind := range []string{"echo", "digest", "store"} {
		t.Run(kind, func(t *testing.T) {
			apptest.Check(t, func(int, string) (app.Application, error) {
				cfg := config.Config{Node: config.Node{App: config.App{Kind: kind, StoreBytes: 16 << 10}}}
				a, _, _ := New(cfg, slog.New(slog.DiscardHandler))
				return a, nil
			}, apptest.Options{Updates: []string{"a", "another update"}, Queries: []string{"query"}, Count: 40})
		})
	}
}
