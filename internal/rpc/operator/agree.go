package operator

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"sync"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/sys/address"
)

// Address is where a replica is asked, and the key that it must have.
type Address struct {
	Clients   string // its port for clients
	PublicKey ed25519.PublicKey
	links     string // its port for replicas; "": whoever asks is none
	asker     *Asker // is there if links is
	anybody   bool   // whoever listens there may answer: what is asked proves itself
}

// Asker is a replica that asks others. They let it in at their ports for replicas, if it comes from the right address.
type Asker struct {
	Links string // its own port for replicas; its number may be another one in another epoch
	From  address.Source
}

// PeerAddress returns the address at which a replica asks a peer that has the given ports for replicas and for clients.
// If who is nil or the peer itself, only the port for clients is used. An empty key turns off the check of the peer's
// identity, which is only for answers that carry their own signatures.
func PeerAddress(who *Asker, links, clients string, key ed25519.PublicKey) Address {
	a := Address{Clients: clients, PublicKey: key, anybody: len(key) == 0}
	if who != nil && who.Links != links {
		a.links, a.asker = links, who
	}
	return a
}

// Replicas are those of a cluster, by id, as everybody can ask them.
func Replicas(c *config.Cluster) (all []Address) {
	for _, r := range c.Replicas {
		all = append(all, Address{Clients: r.ClientAddress, PublicKey: r.PublicKey})
	}
	return all
}

// Names returns the names by which package choice remembers replicas.
func Names(replicas []config.Replica) (names []string) {
	for _, r := range replicas {
		names = append(names, string(r.Permanent()))
	}
	return names
}

// Agree asks replicas at once, and returns what so many of them say alike; false if they do not until ctx ends. own
// proves who asks.
func Agree[A comparable](ctx context.Context, replicas []Address, enough int, own crypto.Signer,
	ask func(context.Context, *Conn) (A, bool)) (agreed A, ok bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var (
		mu      sync.Mutex
		asking  sync.WaitGroup
		answers = map[A]int{}
	)
	for _, r := range replicas {
		asking.Go(func() {
			c, err := r.Dial(ctx, own)
			if err != nil {
				return
			}
			defer c.Close()
			a, known := ask(ctx, c)
			if !known {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			if answers[a]++; answers[a] == enough {
				agreed, ok = a, true
				cancel()
			}
		})
	}
	asking.Wait()
	return agreed, ok
}

// Following is the change with which the epoch after this one has begun, as so many replicas say alike; nil if they do
// not. It takes one change of each of them.
func Following(ctx context.Context, replicas []Address, enough int, own crypto.Signer,
	epoch uint32) *reconfig.Document {
	var mu sync.Mutex
	documents := map[[32]byte]*reconfig.Document{}
	digest, ok := Agree(ctx, replicas, enough, own, func(ctx context.Context, c *Conn) ([32]byte, bool) {
		chain, err := c.chain(ctx, epoch, 1)
		if err != nil || len(chain) == 0 || chain[0].Change.Epoch != epoch+1 {
			return [32]byte{}, false
		}
		mu.Lock()
		defer mu.Unlock()
		digest := chain[0].Digest()
		documents[digest] = chain[0]
		return digest, true
	})
	if !ok {
		return nil
	}
	return documents[digest]
}
