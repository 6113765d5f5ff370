package world

import (
	"fmt"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/storage"
)

// twin is what a durable replica would be after a start: it is only ever given what the log has, and decides nothing.
// It has to remember what the replica does, at any moment, or a start would give another one. It never goes through the
// sections that a start goes through, so it also notices if these forget something.
type twin struct {
	core   *core.Replica
	writer wal.Writer
	steps  *wal.Steps
	given  int
	out    effect.Output
	seen   func(storage.Record) // sees what the log has; may be nil
}

// compareEvery is after how many steps a twin is compared with its replica.
const compareEvery = 64

// hasTwins reports whether the replicas of a world have twins, which take their time.
func (w *world) hasTwins() bool {
	supported := w.setup.Rules.Facts && w.options.Upgrade != UpgradeRelease2
	return supported && w.options.Seed%4 == 0 && w.plan.diskFaults()
}

// newTwin gives a node that begins a twin that has seen nothing.
func (w *world) newTwin(n *node) {
	if w.hasTwins() {
		n.disk.twin = &twin{core: n.NewCore().(*core.Replica), steps: wal.NewSteps(w.setup.Wire)}
	}
}

// twinOfImage lets the twin of a node begin with the image that its log begins with.
func (w *world) twinOfImage(n *node) error {
	if n.disk.twin == nil {
		return nil
	}
	kept, err := n.Settings.Log.Start.Core(w.setup.Wire, w.setup.Shared.CoreConfig(n.Settings))
	if err == nil {
		n.disk.twin.core = kept.Core.(*core.Replica)
		n.disk.twin.core.Meant(w.setup.Shared.Ballot().Meant)
	}
	return err
}

// live gives the twin what the log gets of a step of its replica.
func (w *world) live(n *node, s *wal.Step) {
	t := n.disk.twin
	if t == nil {
		return
	}
	t.writer.Step(n.Header(), s)
	for _, r := range t.writer.Take() {
		if t.seen != nil {
			t.seen(r)
		}
		err := t.steps.Parse(r.Data, func(e wal.Entry) error { return t.replay(&e) })
		if err != nil {
			w.fail("the log of %s cannot be replayed: %v", n.ID, err)
			return
		}
	}
	if t.given++; (t.given%compareEvery == 0 || w.options.compareAlways) && w.violation == nil {
		if err := w.setup.Rules.Same(n.core().(*core.Replica), t.core); err != nil {
			w.fail("replaying the log of %s gives a different state: %v", n.ID, err)
		}
	}
}

func (t *twin) replay(e *wal.Entry) error {
	t.out.Reset()
	if err := t.core.Replay(e.Now, e.Input, e.Facts, &t.out); err != nil {
		return fmt.Errorf("at %v: %w", e.Now, err)
	}
	return nil
}
