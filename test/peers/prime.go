package main

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"path/filepath"

	"github.com/primebft/prime"
	"github.com/primebft/prime/api"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
)

// primeEngine is this project, as a program uses it that embeds the library.
func primeEngine() engine {
	return engine{
		name: "prime", module: "github.com/primebft/prime",
		signs:   "what replicas may have to show others (Ed25519), on encrypted links",
		stores:  "everything that a replica was told, synced before it promises anything",
		delay:   "usually 2.5 times what the others need for their part, now and then 250 ms; then it is replaced",
		prepare: preparePrime, open: openPrime,
	}
}

// secureEngine is Prime as prime init --secure configures it. Each process also runs a client, which signs its updates
// and waits for f+1 replies.
func secureEngine() engine {
	e := primeEngine()
	e.name, e.signs = secureName, "the same as prime, and clients sign their updates"
	return e
}

const secureName = "prime-secure"

// clientKey is the key of the client in the process of replica id.
func clientKey(id int) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(fmt.Appendf(nil, "%32d", id))
}

func preparePrime(s setup) error {
	c := config.Cluster{Name: "peers", F: 1, Auth: config.AuthReplica, AnyClient: true, Limits: config.DefaultLimits()}
	for id := 1; id <= replicas; id++ {
		c.Replicas = append(c.Replicas,
			config.Replica{ID: id, PeerAddress: s.address(id), ClientAddress: s.Addresses[2*id-1]})
		if s.Engine == secureName {
			c.Secure([32]byte(clientKey(id).Public().(ed25519.PublicKey)))
		}
	}
	node := prime.LocalConfig()
	node.Storage.Mode = config.StorageEphemeral
	if s.Durable {
		node.Storage.Mode = config.StorageDurable
	}
	_, err := config.Create(filepath.Join(s.Dir, "cluster"), c, node)
	return err
}

func openPrime(ctx context.Context, s setup, l *ledger) (replica, error) {
	s.Dir = filepath.Join(s.Dir, "cluster")
	cfg, err := prime.LoadConfig(s.folder(s.ID))
	if err != nil {
		return nil, err
	}
	l.values = map[string][]byte{}
	execute := app.Func(func(r app.Record) []byte { l.execute(r.Payload); return nil })
	if s.Engine == secureName {
		return openSecure(ctx, cfg, execute)
	}
	r, err := prime.Open(cfg, execute, prime.WithoutClients(), prime.WithoutControlSocket())
	if err != nil {
		return nil, err
	}
	return primeReplica{r.Conn()}, r.Ready(ctx)
}

func openSecure(ctx context.Context, cfg config.Config, execute app.Application) (replica, error) {
	r, err := prime.Open(cfg, execute, prime.WithoutControlSocket())
	if err == nil {
		err = r.Ready(ctx)
	}
	if err != nil {
		return nil, err
	}
	own := client.FromCluster(cfg.Cluster, clientKey(cfg.Node.ID))
	own.Home = cfg.Node.ID
	c, err := client.Dial(ctx, own)
	if err != nil {
		return nil, err
	}
	return primeReplica{c.Conn()}, nil
}

type primeReplica struct{ api.Conn }

func (primeReplica) takes() bool { return true }

func (r primeReplica) submit(update []byte) error {
	_, err := r.Submit(context.Background(), update)
	return err
}
