package survey

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/conf/peerinfo"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/choice"
	"github.com/primebft/prime/internal/sys/errkind"
)

// takeAnnounced replaces the addresses that only the caller's file has, which the digest does not reveal. That needs
// f+1 replicas, or all that respond if fewer have survived. It reports whether it has replaced any.
func (c *Running) takeAnnounced(ctx context.Context) (replaced bool) {
	members := c.with(c.Digest())
	needed, hashes := min(c.F+1, len(members)), peerinfo.HashAddresses(&c.Cluster)
	if needed == 0 {
		return false
	}
	shown := sync.OnceValue(func() []*config.Cluster { return c.shownBy(ctx, members) })
	c.Replicas = slices.Clone(c.Replicas)
	for i := range c.Replicas {
		confirm := reporting(members, i, func(h peerinfo.AddressHashes) bool { return h.Clients == hashes[i].Clients })
		dispute := reporting(members, i, func(h peerinfo.AddressHashes) bool { return h.Clients != hashes[i].Clients })
		if confirm >= needed || dispute < needed {
			continue
		}
		switch r, announced := &c.Replicas[i], agreedOn(shown(), i, needed); {
		case announced != nil && announced.ClientAddress == r.ClientAddress: // the replicas' files were edited
		case announced != nil:
			r.PeerAddress, r.ClientAddress, replaced = announced.PeerAddress, announced.ClientAddress, true
			c.Members[i].Replica = *r
		case confirm == 0 && needed > c.F && c.Members[i].Err == nil:
			c.LocalAddress = errkind.Invalid(fmt.Errorf("the replicas do not have the address %s for r%d, and too few "+
				"report theirs; repeat the command, or use a %s with their addresses", r.ClientAddress, r.ID,
				config.ClusterFile))
		}
	}
	if c.LocalAddress == nil {
		addressbook.From(ctx).Enter(c.Cluster, true)
	}
	return replaced
}

// reporting counts the members whose addresses for the replica at an index satisfy a condition.
func reporting(members []Member, index int, match func(peerinfo.AddressHashes) bool) (count int) {
	for _, m := range members {
		if index < len(m.State.Addresses) && match(m.State.Addresses[index]) {
			count++
		}
	}
	return count
}

// agreedOn returns the replica at an index if enough configurations have the same addresses for it, or nil.
func agreedOn(shown []*config.Cluster, index, needed int) *config.Replica {
	count := map[[2]string]int{}
	for _, c := range shown {
		if c == nil {
			continue
		}
		r := &c.Replicas[index]
		addresses := [2]string{r.PeerAddress, r.ClientAddress}
		if count[addresses]++; count[addresses] >= needed {
			return r
		}
	}
	return nil
}

// shownBy returns each member's text of the running configuration, or nil if it shows none.
func (c *Running) shownBy(ctx context.Context, members []Member) []*config.Cluster {
	enough := choice.AtLeast(2*c.F+1, func(shown *config.Cluster) bool { return shown != nil })
	return choice.All(ctx, names(members), enough, func(ctx context.Context, i int) *config.Cluster {
		text, _ := Ask(ctx, members[i].Replica, 4*Timeout, func(o *operator.Conn, ctx context.Context) (string, error) {
			return o.Configuration(ctx, c.Epoch)
		})
		shown, err := config.ParseCluster(config.ClusterFile, []byte(text)) // an empty text is invalid
		if err != nil || shown.Digest() != c.Digest() {
			return nil
		}
		return &shown
	})
}
