package testcluster

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/proto/feature"
)

// DefaultClients is the default of Options.Clients.
const DefaultClients = 16

// ReplicasSubmit is the Options.Configure of a test that needs a replica's own Submit.
func ReplicasSubmit(c *config.Cluster, _ *config.Node) { c.NoReplicaUpdates = false }

// Unsigned is the Options.Configure of prime init --auth replica --clients any: any key may submit without a signature.
func Unsigned(c *config.Cluster, _ *config.Node) {
	c.Auth, c.AnyClient, c.NoReplicaUpdates = config.AuthReplica, true, false
}

// Key returns the key of the listed client with an index. The keys are the same in all clusters.
func Key(index int) ed25519.PrivateKey {
	seed := sha256.Sum256(fmt.Append(nil, "test client ", index))
	return ed25519.NewKeyFromSeed(seed[:])
}

// admit completes the settings that say who may submit.
func admit(c *config.Cluster, clients int) {
	if !feature.NoReplicaUpdates.In(cmp.Or(c.Rules, config.NewestRules)) {
		c.NoReplicaUpdates = false // this protocol version cannot refuse a replica's updates
	}
	c.AllowReplicaUpdates = true // NoReplicaUpdates alone decides
	if c.AnyClient || len(c.Clients) > 0 {
		return
	}
	for i := range clients {
		c.Clients = append(c.Clients, client.PublicKey(Key(i)))
	}
}

// ClientKey returns the first key from [Key] that it has not returned yet.
func (c *Cluster) ClientKey() ed25519.PrivateKey { return Key(int(c.clients.Add(1)) - 1) }

// Dial connects a client with a key from [Cluster.ClientKey], until the test ends. home may be 0; see client.Config.
func (c *Cluster) Dial(home int) *client.Client {
	c.tb.Helper()
	cfg := client.FromCluster(c.Config, c.ClientKey())
	cfg.Home = home
	return Dial(c.tb, cfg)
}

// Dial connects a client with any configuration, until the test ends.
func Dial(tb TB, cfg client.Config) *client.Client {
	tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), wait.Timeout)
	defer cancel()
	conn, err := client.Dial(ctx, cfg)
	if err != nil {
		tb.Fatal(fmt.Sprintf("cannot connect a client: %v", err))
	}
	tb.Cleanup(func() { _ = conn.Close() }) // the test may have closed it
	return conn
}
