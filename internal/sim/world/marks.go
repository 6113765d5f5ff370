package world

import "github.com/primebft/prime/internal/proto/clock"

// marksHold checks the invariant of barriers (docs/spec/reader-protocol.md): including false ones, at most 2f+k read
// indexes are below an ordinal that a correct replica has executed. A replica that reports none is not counted.
func (w *world) marksHold() {
	if w.machine != nil { // the cores that hosts know stand still
		return
	}
	g, executed := w.plan.group, uint64(len(w.history.ordinals))
	below := 0
	for _, n := range w.nodes {
		if mark, ok := n.Host.Mark(); !n.correct() || ok && n.crashed == clock.Never && mark < executed {
			below++
		}
	}
	if below >= g.Quorum() {
		w.fail("a read barrier may miss the executed ordinal %d: %d read indexes can be below it", executed,
			below)
	}
}
