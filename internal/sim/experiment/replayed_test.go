package experiment

import (
	"runtime"
	"testing"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// heard is one input of one replica of an experiment.
type heard struct {
	by group.ID
	at clock.Instant
	in core.Input
}

// recorder is a machine whose inputs are remembered, with those of all others in the order in which they happen.
type recorder struct {
	core.Machine
	self group.ID
	all  *[]heard
}

// Step implements core.Machine.
func (r *recorder) Step(now clock.Instant, in core.Input, out *effect.Output) {
	*r.all = append(*r.all, heard{r.self, now, in})
	r.Machine.Step(now, in, out)
}

// allocated gives new cores what those of a trial were given, decodes what peers have sent and encodes what follows. It
// returns how often that allocates memory, and how many bytes. Nothing else may happen in the process meanwhile.
func allocated(t *testing.T, x *trial, all []heard) (times, bytes float64) {
	t.Helper()
	cores := make([]core.Machine, len(x.servers))
	for i := range cores {
		replica, err := x.setup.Shared.NewCore(x.plan.local(group.FromIndex(i), x.setup.Cluster))
		if err != nil {
			t.Fatal(err)
		}
		cores[i] = replica
	}
	limits := x.setup.Wire
	var out effect.Output
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for _, h := range all {
		if env := h.in.Message; env != nil && env.Sender != h.by {
			decoded, err := limits.Decode(env.Raw)
			if err != nil {
				t.Fatal(err)
			}
			h.in.Message = decoded
		}
		out.Reset()
		cores[h.by.Index()].Step(h.at, h.in, &out)
		for i := range out.Sends {
			if m := out.Sends[i].Msg; m != nil {
				by := x.servers[h.by.Index()]
				by.signer.Sign([]*wire.Envelope{wire.NewEnvelope(by.header, m)})
			}
		}
	}
	runtime.ReadMemStats(&after)
	return float64(after.Mallocs - before.Mallocs), float64(after.TotalAlloc - before.TotalAlloc)
}
