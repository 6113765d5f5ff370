package host

import (
	"bytes"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestCheckpointRequests: from rules 6 on, the payload is left out of the stream under any key, and takes effect only
// under a replica's. Under earlier rules it is an ordinary update, as in release 3.
func TestCheckpointRequests(t *testing.T) {
	t.Parallel()
	key := bytes.Repeat([]byte{1}, 32)
	own := wire.Update{Client: wire.ClientID(key), Payload: []byte(CheckpointRequest)}
	other := wire.Update{Client: wire.ClientID{2}, Payload: own.Payload}
	for rules, kept := range map[int]int{5: 3, 6: 1} {
		keys := requestersOf(config.Cluster{Rules: rules, Limits: config.DefaultLimits(),
			Replicas: []config.Replica{{PublicKey: key}}})
		if keys.requests(&own) != (rules == 6) || keys.requests(&other) {
			t.Errorf("rules %d: a replica requests: %v; a client: %v", rules, keys.requests(&own), keys.requests(&other))
		}
		h := &Host{cfg: assembly{Requesters: keys}}
		d := effect.Delivery{Updates: []wire.Update{own, other, {Seq: 7}}, Origins: []group.ID{1, 2, 3}}
		h.dropRequests(&d)
		if len(d.Updates) != kept || len(d.Dropped) != 3-kept || d.Updates[kept-1].Seq != 7 || d.Origins[kept-1] != 3 {
			t.Errorf("rules %d: %+v", rules, d)
		}
	}
}
