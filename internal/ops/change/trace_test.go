package change

import (
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// TestIdentifyReset checks that a later epoch counts as the result of a reset only if f+1 replicas show that.
func TestIdentifyReset(t *testing.T) {
	b := Base{Cluster: &config.Cluster{Epoch: 7, F: 1}}
	next := reconfig.AfterReset(*b.Cluster)
	var afterReset, other Member
	afterReset.State.Config, other.State.Config = next.Digest(), [32]byte{1}
	reset := &reconfig.Document{Change: reconfig.Change{Reset: new(reconfig.Reset)}}
	rotation := &reconfig.Document{Change: reconfig.Change{Renewal: new(reconfig.Renewal)}}
	for name, x := range map[string]struct {
		reports []Member
		ended   *reconfig.Document
		want    Fate
	}{
		"f+1 run its epoch":       {[]Member{afterReset, afterReset, other}, nil, Enacted},
		"f run its epoch":         {[]Member{afterReset, other, other}, nil, Untraced},
		"a later epoch has begun": {[]Member{other, other, other}, reset, Enacted},
		"a rotation came first":   {[]Member{afterReset, other, other}, rotation, Superseded},
	} {
		shown := func(*config.Cluster, uint32) *reconfig.Document { return x.ended }
		if got := b.IdentifyReset(x.reports, shown); got != x.want {
			t.Errorf("%s: got fate %d, want %d", name, got, x.want)
		}
	}
}
