package latency

import (
	"bytes"
	"testing"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
)

func TestAbridgedPayloadsStillDiffer(t *testing.T) {
	zeros, other := make([]byte, 4096), append(make([]byte, 4095), 1)
	u := []wire.Update{{Payload: zeros}, {Payload: zeros}, {Payload: other}, {Payload: zeros[1:]}}
	abridge([]effect.Delivery{{Updates: u}})
	for i, want := range []bool{true, true, false, false} {
		if len(u[i].Payload) != 4 || bytes.Equal(u[i].Payload, u[0].Payload) != want {
			t.Errorf("payload %d is %.8x, and the first is %.8x", i, u[i].Payload, u[0].Payload)
		}
	}
}
