package latency

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/attack/shape"
)

// The bound assumes only that a disk carries f origins at limits.origin_rate. A Byzantine replica repeats one request
// that is far beyond the window. Its peer drops each copy, and must not write them faster than the rates allow.
func TestDroppedMessagesDoNotOutrunTheRatesOnDisk(t *testing.T) {
	const length = 5 * time.Second
	r, err := newRun(Options{Seed: 1, Length: length, Strategy: shape.Strategy{}}) // wan, n = 4, r4 is Byzantine
	if err != nil {
		t.Fatal(err)
	}
	var junk *wire.Envelope
	sent := 0
	r.repeat(1, r.Now.Add(length), func() time.Duration {
		bad := r.replicas[3]
		if junk == nil {
			u := r.epoch.Signed(wire.Update{Client: shape.Client(4), Seq: 1, Payload: make([]byte, r.epoch.Wire.UpdateBytes)})
			junk = bad.Sign([]effect.Send{{Msg: &wire.PreorderRequest{Seq: 1 << 30, Updates: []wire.Update{u}}}})[0]
		}
		r.Network.Send(bad.Replica, r.Machines[1], wire.Bounded, junk)
		sent += len(junk.Raw)
		return 6 * time.Millisecond // most of the adversary's link
	})
	r.simulate(t.Context())
	extra := r.replicas[1].Log.Extent().Bytes - r.replicas[2].Log.Extent().Bytes
	rate := int64(r.epoch.Cluster.Rates().Origin) * int64(length/time.Second)
	t.Logf("r4 sent %d KiB, and r2 logged %d KiB more than r3; the rate allows %d KiB", sent>>10, extra>>10, rate>>10)
	if extra > 3*rate {
		t.Errorf("a Byzantine replica makes its peer write %d times limits.origin_rate to the log", extra/rate)
	}
}
