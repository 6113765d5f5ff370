package config

import (
	"testing"
	"time"
)

// A ping counts against the leader until a later one is answered, and the first is lost if the replicas have not
// connected yet. The second must therefore be answered within the leader's limit.
func TestLocalLeaderOutlastsALostPing(t *testing.T) {
	t.Parallel()
	for replicas := 1; replicas <= 64; replicas++ {
		n, _ := PresetLocal.NodeFor(replicas)
		s := n.Suspect
		if limit := time.Duration(s.KLat*float64(s.Floor)) + s.Delta; s.Ping+s.Floor > limit {
			t.Errorf("%d replicas ping every %s, but suspect the leader after %s", replicas, s.Ping, limit)
		}
	}
}
