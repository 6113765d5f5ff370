//go:build !race

package rules_test

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
)

// hearing is a core that lets a test see what it has executed, refused and lacks.
type hearing struct {
	rules.Core
	executed map[uint64]int // updates by client's number: how often
	refused  int
	lacks    *effect.Stable
}

func (h *hearing) Step(now clock.Instant, in core.Input, out *effect.Output) {
	delivered, refused := len(out.Deliver), len(out.Refused)
	h.Core.Step(now, in, out)
	for _, d := range out.Deliver[delivered:] {
		for _, u := range d.Updates {
			h.executed[u.Seq]++
		}
	}
	h.refused += len(out.Refused) - refused
	if out.Lacks != nil {
		h.lacks = out.Lacks
	}
}

func listen(r *replica) *hearing {
	h := &hearing{Core: r.Core, executed: map[uint64]int{}}
	r.Core = h
	return h
}

// TestNextEpoch: replicas of any rules end an epoch and go on in the next, under the newest rules, with ordinals and
// clients' sessions. One that was not there finds out what it lacks, and then takes part.
func TestNextEpoch(t *testing.T) {
	t.Parallel()
	for number := 1; number <= rules.Newest; number++ {
		first := newCluster(t, number, 1, nil)
		numbers := uint64(1000 * time.Hour / time.Microsecond)
		updates := []wire.Update{{Client: wire.ClientID{1}, Seq: numbers}, {Client: wire.ClientID{1}, Seq: numbers + 1}}
		first.step(first.all[0], core.Input{Submit: updates})
		first.run(time.Second)
		change := [32]byte{5}
		next := newCluster(t, rules.Newest, 2, func(c *core.Config) { c.Epoch = 2 })
		var cut uint64
		for i, r := range next.all[:3] {
			old := first.all[i]
			from := rules.Epoch{Rules: number, Group: first.group, Limits: old.cfg.Limits}
			to := rules.Epoch{Number: 2, Rules: rules.Newest, Group: next.group, Limits: r.cfg.Limits}
			state, err := rules.Carry(old.State(), from, to, change)
			if err != nil {
				t.Fatal(err)
			}
			cut = state.Ordinal
			next.step(r, core.Input{Restored: state})
			next.step(r, core.Input{Checkpointed: &core.Checkpointed{Ordinal: cut, Digest: wire.Digest{7}}})
		}
		there, away := listen(next.all[0]), listen(next.all[3])
		again := append(updates, wire.Update{Client: wire.ClientID{1}, Seq: numbers + 2})
		next.step(next.all[0], core.Input{Submit: again})
		next.run(5 * time.Second)
		if there.executed[numbers+2] != 1 || len(there.executed) != 1 || there.refused != 2 {
			t.Errorf("rules %d: the next epoch executes %v, and refuses %d", number, there.executed, there.refused)
		}
		if executed, _, _ := there.Progress(); executed <= cut {
			t.Errorf("rules %d: the next epoch begins after ordinal %d, and is at %d", number, cut, executed)
		}
		if away.lacks == nil || away.lacks.Ordinal != cut || away.lacks.Digest != (wire.Digest{7}) {
			t.Errorf("rules %d: who was away lacks %+v, want the state as of %d", number, away.lacks, cut)
		}
	}
}
