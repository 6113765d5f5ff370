package client_test

import (
	"context"
	"errors"
	"testing"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestNoted: a program has the number of an update before it can take effect, and an update whose number is lost is not
// submitted.
func TestNoted(t *testing.T) { vtime.Test(t, testNoted) }

func testNoted(t *testing.T) {
	cluster := gatewaytest.New(t, four(), nil)
	c := dial(t, configOf(cluster, "alice"))
	reason := errors.New("disk is full")
	_, err := c.Submit(context.Background(), []byte("x"), client.Noted(func(uint64) error { return reason }))
	if !errors.Is(err, reason) || errors.Is(err, client.ErrOutcomeUnknown) {
		t.Errorf("%v, want that it was not submitted", err)
	}
	var number uint64
	r, err := c.Submit(context.Background(), []byte("y"), client.Noted(func(n uint64) error {
		number = n
		if cluster.Executed() != 0 {
			t.Error("executed before the number was noted")
		}
		return nil
	}))
	if err != nil || r.Seq != number || cluster.Executed() != 1 {
		t.Errorf("%+v, %v; noted %d, %d executed", r, err, number, cluster.Executed())
	}
}
