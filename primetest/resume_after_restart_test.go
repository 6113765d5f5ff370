package primetest_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

type silentPages struct{ app.Pages }

func (*silentPages) Deliver(batch []app.Record) [][]byte { return make([][]byte, len(batch)) }

// After a rolling restart, Resume reaches its verdict within the default timeout, because the client does not back off
// from replicas that have answered.
func TestResumeLearnsThatResultIsLost(t *testing.T) {
	vtime.Test(t, testResumeLearnsThatResultIsLost)
}

func testResumeLearnsThatResultIsLost(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := primetest.New(t, func(int, string) (*silentPages, error) { return new(silentPages), nil })
	conn := c.Client().Conn()
	first, err := conn.Submit(t.Context(), []byte("pay"))
	if err != nil {
		t.Fatal(err)
	}
	c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=20000"}}) // so that no restart executes it again
	for _, id := range c.IDs() {
		c.Restart(id)
		c.WaitConverged()
	}
	if _, err := conn.Submit(t.Context(), []byte("the cluster works")); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if _, err := conn.Resume(ctx, first.Seq, []byte("pay")); !errors.Is(err, api.ErrResultLost) {
		t.Fatalf("Resume returned %v, want ErrResultLost", err)
	}
}
