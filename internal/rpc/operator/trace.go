package operator

import (
	"context"
	"crypto"
	"sync"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
)

// Trace finds the changes that lead from an epoch to the one that runs, for whoever was away for so long that replicas
// have other keys than it knows; nil if there are none, or they cannot be proven. operators are those of the epoch that
// is known; nil: only what replicas alone have to sign can be followed. own proves who asks.
//
// Anybody may tell the changes: each is signed by those whom the one before names. Whether the cluster has decided
// them nobody can tell from that. So the last one needs [succession.Witnesses].
func Trace(ctx context.Context, known config.Cluster, operators *reconfig.Operators,
	own crypto.Signer) []*reconfig.Document {
	addresses := Replicas(&known)
	for i := range addresses {
		addresses[i].anybody = true
	}
	type traced struct{ chain []*reconfig.Document }
	found, ok := Agree(ctx, addresses, 1, own, func(ctx context.Context, c *Conn) (*traced, bool) {
		chain, err := c.Chain(ctx, known.Epoch)
		if err != nil || len(chain) == 0 {
			return nil, false
		}
		return &traced{chain}, checkChain(known, operators, chain) == nil && askWitnesses(ctx, &known, chain, own)
	})
	if !ok {
		return nil
	}
	return found.chain
}

// checkChain verifies a chain for a caller that may not know the operators.
func checkChain(known config.Cluster, operators *reconfig.Operators, chain []*reconfig.Document) (err error) {
	if operators == nil {
		_, err = reconfig.FollowUnsigned(known, chain)
	} else {
		_, _, err = reconfig.Follow(known, *operators, chain)
	}
	return err
}

// askWitnesses asks all witnesses of a valid chain at once, and reports whether they confirm its last change.
func askWitnesses(ctx context.Context, known *config.Cluster, chain []*reconfig.Document, own crypto.Signer) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var (
		mu     sync.Mutex
		asking sync.WaitGroup
		said   = map[int]bool{}
	)
	witnesses, last := succession.WitnessesOf(known, chain...), chain[len(chain)-1]
	says := func(r config.Replica) bool { return said[r.ID] }
	for _, r := range witnesses.Contacts() {
		asking.Go(func() {
			d := Following(ctx, []Address{{Clients: r.ClientAddress, PublicKey: r.PublicKey}}, 1, own, last.Change.Epoch-1)
			if d == nil || d.Digest() != last.Digest() {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			if said[r.ID] = true; witnesses.Confirm(says) {
				cancel()
			}
		})
	}
	asking.Wait()
	return witnesses.Confirm(says)
}
