package soak

import (
	"bytes"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/kernel"
)

// decoding gives a core each message as decoded from its own frame, as a real transport does.
type decoding struct {
	core.Machine
	limits wire.Limits
}

func (d decoding) Step(now clock.Instant, in core.Input, out *effect.Output) {
	if e := in.Message; e != nil && e.Kind == wire.KindPrePrepare {
		in.Message, _ = d.limits.Decode(bytes.Clone(e.Raw))
	}
	d.Machine.Step(now, in, out)
}

func liveHeap() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// A Byzantine origin offers a correct leader one useful request and one of duplicates for each proposal. The test
// measures the heap, so it must not run in parallel with others.
func TestRecordsDoNotRetainProposals(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	const budget = 4 << 20 // queues.watch_bytes is 64 MiB by default
	before := liveHeap()
	x := newPlain(t, 0, true)
	records := x.replicas[1].Replica.App.Records
	records.Keep(budget, budget)
	x.replicas[1].Replica.Host.Wrap(func(m core.Machine) core.Machine { return decoding{m, x.epoch.Wire} })
	x.faulty.drops = func(_ *effect.Send, m wire.Message) bool { return m.Kind() == wire.KindPreorderAck }
	x.load(2*time.Second, 100*time.Millisecond)
	for i, first := uint64(0), x.calendar(); i < 300; i++ {
		useful := wire.Update{Client: kernel.ClientID(101), Seq: first + i, Payload: make([]byte, 16<<10)}
		again := wire.Update{Client: useful.Client, Seq: useful.Seq, Payload: make([]byte, 54<<10)}
		useful, again = x.epoch.Signed(useful), x.epoch.Signed(again)
		for _, m := range []*wire.PreorderRequest{
			{Seq: 2*i + 2, NotBefore: kernel.Calendar, Updates: slices.Repeat([]wire.Update{again}, 2)},
			{Seq: 2*i + 1, NotBefore: kernel.Calendar, Updates: []wire.Update{useful}},
		} {
			x.faulty.extra = append(x.faulty.extra, effect.Send{To: group.SetOf(1), Class: wire.Bounded, Msg: m})
		}
		x.load(20*time.Millisecond, 20*time.Millisecond)
	}
	if records.Held() < budget*9/10 {
		t.Fatalf("the buffer holds only %d bytes: %v", records.Held(), x)
	}
	if held := liveHeap() - before; held > 3*budget {
		t.Errorf("a buffer of %d MiB retains %d MiB", budget>>20, held>>20)
	} else {
		t.Logf("a buffer of %d MiB retains %d MiB", budget>>20, held>>20)
	}
	runtime.KeepAlive(records)
}
