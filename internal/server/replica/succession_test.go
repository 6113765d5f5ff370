package replica

import (
	"testing"

	"github.com/primebft/prime/internal/conf/reconfig"
)

func TestKeepsOrdinals(t *testing.T) {
	for name, x := range map[string]struct {
		change reconfig.Change
		to     uint32
		want   bool
	}{
		"ordinary":     {reconfig.Change{Epoch: 2}, 2, true},
		"rotation":     {reconfig.Change{Epoch: 2, Renewal: new(reconfig.Renewal)}, 2, true},
		"forced":       {reconfig.Change{Epoch: 2, Survivors: new(reconfig.Survivors)}, 2, false},
		"reset":        {reconfig.Change{Epoch: 2, Reset: new(reconfig.Reset)}, 2, false},
		"first of two": {reconfig.Change{Epoch: 2}, 3, false},
		"last of two":  {reconfig.Change{Epoch: 3}, 3, false},
	} {
		if got := keepsOrdinals(&x.change, 1, x.to); got != x.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
