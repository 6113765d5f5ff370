package clusterdir

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
)

func TestDifferencesOmitOnlyRotations(t *testing.T) {
	key := func(b int) []byte { return bytes.Repeat([]byte{byte(b)}, 32) }
	known := config.Cluster{Epoch: 1, Rules: 8}
	for id := 1; id <= 4; id++ {
		known.Replicas = append(known.Replicas, config.Replica{ID: id, PublicKey: key(id)})
	}
	for want, edit := range map[string]func(*config.Cluster){
		"":                          func(*config.Cluster) {},
		"f":                         func(c *config.Cluster) { c.F++ },
		"limits.sessions":           func(c *config.Cluster) { c.Limits.Sessions++ },
		"clients":                   func(c *config.Cluster) { c.Clients = [][32]byte{{1}} },
		"readers":                   func(c *config.Cluster) { c.Readers = [][32]byte{{1}} },
		"r2.peers":                  func(c *config.Cluster) { c.Replicas[1].PeerAddress = "other:1" },
		"r2.clients":                func(c *config.Cluster) { c.Replicas[1].ClientAddress = "other:1" },
		"r2.device_key":             func(c *config.Cluster) { c.Replicas[1].DeviceKey = key(9) },
		"r2.share_key":              func(c *config.Cluster) { c.Replicas[1].ShareKey = key(9) },
		"r2.public_key r2.identity": func(c *config.Cluster) { c.Replicas[1].Identity = key(9) },
		"r1.id r2.id":               func(c *config.Cluster) { c.Replicas[0].ID, c.Replicas[1].ID = 2, 1 },
		"replica":                   func(c *config.Cluster) { c.Replicas = c.Replicas[:3] },
		"replica r5.identity r5.device_key": func(c *config.Cluster) {
			c.Replicas = append(c.Replicas, config.Replica{ID: 5, PublicKey: key(5), Identity: key(6), DeviceKey: key(7)})
		},
	} {
		running := known
		running.Epoch, running.BegunBy, running.RotatedFrom = 5, [32]byte{1}, known.Digest()
		running.Replicas = slices.Clone(known.Replicas)
		for i, r := range known.Replicas {
			running.Replicas[i].Identity, running.Replicas[i].PublicKey = r.PublicKey, key(10+i)
		}
		edit(&running)
		var got []string
		for _, d := range Differences(known, running) {
			got = append(got, d.Setting)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("the differences are %q, want %q", got, want)
		}
	}
}
