package primetest_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// failingVersion blocks before its first record, and then returns the error that it receives.
type failingVersion struct {
	app.Func
	outcome chan error
}

func (failingVersion) NewestVersion() int          { return 0 }
func (a failingVersion) Version(int, uint64) error { return <-a.outcome }

func TestWaitingCallsEndWithTheFailure(t *testing.T) {
	vtime.Test(t, testWaitingCallsEndWithTheFailure)
}

func testWaitingCallsEndWithTheFailure(t *testing.T) {
	c := primetest.New(t, func(id int, _ string) (failingVersion, error) {
		a := failingVersion{func(app.Record) []byte { return nil }, make(chan error)}
		if id != 1 {
			close(a.outcome)
		}
		return a, nil
	}, primetest.WithReplicasSubmit())
	r, errs := c.Replica(1), make(chan error, 3)
	go func() { _, err := r.Submit(t.Context(), []byte("update")); errs <- err }()
	c.Wait("the update", func() bool { return c.Replica(2).Status().Application.Ordinal > 0 })
	go func() { errs <- r.Barrier(t.Context()) }()
	go func() { _, err := r.Query(t.Context(), nil); errs <- err }()
	c.App(1).outcome <- errors.New("the schema is missing")
	for range 3 {
		if err := <-errs; err == nil || !strings.Contains(err.Error(), "the schema is missing") {
			t.Errorf("a waiting call returned %v", err)
		}
	}
}
