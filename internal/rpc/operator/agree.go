package operator

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"sync"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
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

// Names returns the names by which package choice remembers replicas.
func Names(replicas []config.Replica) (names []string) {
	for _, r := range replicas {
		names = append(names, string(r.Permanent()))
	}
	return names
}

// Following returns the change that ended an epoch, as more than f replicas of a trusted configuration show it, or nil
// if they do not before ctx ends. The configuration may list only some of its replicas. own authenticates the caller.
func Following(ctx context.Context, trusted *config.Cluster, own crypto.Signer,
	epoch uint32) (agreed *reconfig.Document) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var (
		mu      sync.Mutex
		asking  sync.WaitGroup
		members = succession.MembersOf(trusted)
		shown   = map[int][32]byte{} // by the ID in members, which differs from the replica's in a partial list
	)
	says := func(id int) ([32]byte, bool) {
		digest, ok := shown[id]
		return digest, ok
	}
	for _, r := range trusted.Replicas {
		asking.Go(func() {
			at := Address{Clients: r.ClientAddress, PublicKey: r.PublicKey}
			c, err := at.Dial(ctx, own)
			if err != nil {
				return
			}
			defer c.Close()
			chain, err := c.chain(ctx, epoch, 1)
			if err != nil || len(chain) == 0 || chain[0].Change.Epoch != epoch+1 {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			shown[members.ID(r.PublicKey)] = chain[0].Digest()
			if _, ok := succession.Agreed(members, says); ok && agreed == nil { // this answer completed the agreement
				agreed = chain[0]
				cancel()
			}
		})
	}
	asking.Wait()
	return agreed
}
