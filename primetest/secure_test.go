package primetest_test

import (
	"errors"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

func TestWhoMaySubmit(t *testing.T) {
	edit := func(edit func(*config.Cluster)) primetest.Option {
		return primetest.WithConfig(func(c *config.Cluster, _ *config.Node) { edit(c) })
	}
	own := client.NewKey()
	for name, test := range map[string]struct {
		option       primetest.Option
		replica, key error // of a replica's update, and of one under the key own
	}{
		"default":            {nil, prime.ErrReplicaUpdates, client.ErrNotAdmitted},
		"WithReplicasSubmit": {primetest.WithReplicasSubmit(), nil, client.ErrNotAdmitted},
		"any client":         {edit(func(c *config.Cluster) { c.AnyClient = true }), prime.ErrReplicaUpdates, nil},
		"own list": {edit(func(c *config.Cluster) { c.Clients = [][32]byte{client.PublicKey(own)} }),
			prime.ErrReplicaUpdates, nil},
		"rules 3": {edit(func(c *config.Cluster) { c.Rules, c.AnyClient, c.AnyReader = 3, true, false }), nil, nil},
	} {
		vtime.Run(t, name, func(t *testing.T) {
			c := primetest.New(t, newCounter, primetest.WithSize(0, 0), test.option)
			if total := add(t, c.Client(), 1); total != "1" || c.Config().Epoch != 1 {
				t.Errorf("the cluster's client got %s in epoch %d", total, c.Config().Epoch)
			}
			_, err := c.Replica(1).Submit(t.Context(), []byte("1"))
			if !errors.Is(err, test.replica) {
				t.Errorf("a replica's update: %v, want %v", err, test.replica)
			} else if err != nil {
				wantOutput(t, err.Error(), "primetest.WithReplicasSubmit")
			}
			conn, err := client.Dial(t.Context(), client.FromCluster(c.Config(), own)) // any key may read
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			if _, err := conn.Submit(t.Context(), []byte("1")); !errors.Is(err, test.key) {
				t.Errorf("an update under the test's own key: %v, want %v", err, test.key)
			}
		})
	}
}

func TestManyClientKeys(t *testing.T) { vtime.Test(t, testManyClientKeys) }

func testManyClientKeys(t *testing.T) {
	long(t)
	c := primetest.New(t, newCounter)
	for range 127 {
		c.ClientKey()
	}
	for epoch := uint32(1); epoch <= 2; epoch++ { // the last listed key, and the first that needs a reconfiguration
		if add(t, c.Client(), 1); c.Config().Epoch != epoch {
			t.Fatalf("epoch %d, want %d", c.Config().Epoch, epoch)
		}
	}
	c.WaitNewLeader(c.AttackLeader("delay=1s")) // only requests reveal this attack
}
