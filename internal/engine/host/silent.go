package host

import (
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/wire"
)

// With replicas_submit = false the stream has no update under a replica's key. Replicas still have to order decisions
// and fillers under those keys, and whether a payload is a decision shows only when it is executed. So such updates
// are ordered as ever, and all are taken out afterwards, whatever is in them: every way to the stream leads through
// that one place, and no liar gains anything by what his payload looks like.

// silentKeys are the keys whose updates have no place in the stream of an epoch; nil if there are none. Keys that a
// replica had in earlier epochs are not among them: like any stranger's, they are admitted only if all are.
func silentKeys(c config.Cluster) map[wire.ClientID]bool {
	if !c.NoReplicaUpdates {
		return nil
	}
	keys := make(map[wire.ClientID]bool, 2*len(c.Replicas))
	for _, r := range c.Replicas {
		keys[wire.ClientID(r.PublicKey)] = true
		if len(r.Identity) > 0 {
			keys[wire.ClientID(r.Identity)] = true
		}
	}
	return keys
}
