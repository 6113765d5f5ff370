package node

import (
	"testing"

	"github.com/primebft/prime/internal/proto/wire"
)

func TestOversizedUpdatesWaitWithinALimit(t *testing.T) {
	n := &Node{inputs: newInputQueue(), intake: &intake{}}
	for i := range uint64(maxOversized + 1) {
		if queued := n.RefuseOversized(wire.ClientID{}, i); queued != (i < maxOversized) {
			t.Fatalf("call %d returned %v", i, queued)
		}
	}
}
