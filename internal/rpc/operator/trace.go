package operator

import (
	"context"
	"crypto"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// Trace finds the changes that lead from an epoch to the one that runs, for whoever was away for so long that replicas
// have other keys than it knows; nil if there are none, or they cannot be proven. operators are those of the epoch that
// is known; nil: only what replicas alone have to sign can be followed. own proves who asks.
//
// Anybody may tell the changes: each is signed by those whom the one before names. Whether the cluster has decided
// them nobody can tell from that. So f+1 replicas have to say that the last one began their epoch, and prove the keys
// that it gives them.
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
		next, err := follow(known, operators, chain)
		return &traced{chain}, err == nil && began(ctx, next, chain[len(chain)-1], own)
	})
	if !ok {
		return nil
	}
	return found.chain
}

// follow is reconfig.Follow for somebody who may not know the operators.
func follow(known config.Cluster, operators *reconfig.Operators, chain []*reconfig.Document) (config.Cluster, error) {
	if operators == nil {
		return reconfig.FollowUnsigned(known, chain)
	}
	next, _, err := reconfig.Follow(known, *operators, chain)
	return next, err
}

// began reports whether f+1 replicas of the next epoch say, and prove with the keys that they have there, that a change
// has begun it.
func began(ctx context.Context, next config.Cluster, last *reconfig.Document, own crypto.Signer) bool {
	digest, ok := Agree(ctx, Replicas(&next), next.F+1, own, func(ctx context.Context, c *Conn) (d [32]byte, ok bool) {
		chain, err := c.chain(ctx, next.Epoch-1, 1)
		if err != nil || len(chain) == 0 || chain[0].Change.Epoch != next.Epoch {
			return d, false
		}
		return chain[0].Digest(), true
	})
	return ok && digest == last.Digest()
}
