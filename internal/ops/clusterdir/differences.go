package clusterdir

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// Differences compares two configurations, except for the session keys of common members, the epoch, and the values
// that are derived from the history. A move of an identity key to a device is a difference.
func Differences(known, running config.Cluster) []config.Difference {
	rotated := reconfig.RotatedLike(known, &running)
	for i, r := range known.Replicas {
		rotated.Replicas[i].DeviceKey = r.DeviceKey
	}
	found := rotated.Differences(running)
	// The line about an added replica has only its session key.
	add := func(id int, name string, key []byte) {
		d := config.Difference{Setting: fmt.Sprintf("r%d.%s", id, name), To: hex.EncodeToString(key)}
		if len(key) > 0 && !slices.ContainsFunc(found, func(o config.Difference) bool {
			return o.Setting == d.Setting && o.To == d.To
		}) {
			found = append(found, d)
		}
	}
	for _, r := range running.Replicas {
		same := func(k config.Replica) bool { return bytes.Equal(k.Permanent(), r.Permanent()) }
		if !slices.ContainsFunc(known.Replicas, same) {
			add(r.ID, "identity", r.Identity)
			add(r.ID, "device_key", r.DeviceKey)
			add(r.ID, "share_key", r.ShareKey)
		}
	}
	return found
}
