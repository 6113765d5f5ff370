package primetest_test

import (
	"errors"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

func TestWithSecure(t *testing.T) { vtime.Test(t, testWithSecure) }

func testWithSecure(t *testing.T) {
	c := primetest.New(t, func(int, string) (app.Snapshotter, error) {
		return app.WithMap(map[string]string{}, func(r app.Record) []byte { return []byte("ok") }), nil
	}, primetest.WithSecure())
	if r, err := c.Client().Submit(t.Context(), []byte("x")); err != nil || string(r.Value) != "ok" || r.Epoch != 1 {
		t.Errorf("a listed client: %+v, %v", r, err)
	}
	if _, err := c.Replica(1).Conn().Submit(t.Context(), []byte("x")); !errors.Is(err, prime.ErrReplicaUpdates) {
		t.Errorf("a replica: %v", err)
	}
	reader, err := client.Dial(t.Context(), client.FromCluster(c.Config(), client.NewKey()))
	if err != nil { // any key may still read
		t.Fatal(err)
	}
	defer reader.Close()
	if _, err := reader.Submit(t.Context(), []byte("x")); !errors.Is(err, client.ErrNotAdmitted) {
		t.Errorf("an unlisted client: %v", err)
	}
}
