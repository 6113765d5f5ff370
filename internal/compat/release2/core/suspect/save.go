package suspect

import (
	"github.com/primebft/prime/internal/core/section"
	"github.com/primebft/prime/internal/proto/clock"
)

// version of the section of the judgement of the leader.
const version = 1

// Save writes what has to be remembered at an instant: what this replica has reported of the leader, which counts for a
// while.
func (s *State) Save(w *section.Writer, now clock.Instant) {
	w.Begin(section.Suspect, version)
	defer w.End()
	w.Uint(s.number)
	w.Uint(uint64(s.previous))
	w.Uint(uint64(s.longest + s.excess))
	w.Uint(uint64(max(0, s.windowAt.Sub(now))))
}
