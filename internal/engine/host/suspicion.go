package host

import (
	"time"

	"github.com/primebft/prime/internal/proto/trace"
)

// Suspicion is what the core knew of a leader when it voted to replace it. It is only for the diagnostic log.
type Suspicion struct {
	View              uint64
	Faulty            bool // the leader is blacklisted
	Turnaround, Limit time.Duration
}

// recordSuspicions must follow the step that emitted the events, because a view change resets the measurements. An
// event cannot carry them: its layout is in the fingerprint of stored images.
func (h *Host) recordSuspicions(events []trace.Event) {
	for i := range events {
		e := &events[i]
		if e.Kind != trace.Suspected {
			continue
		}
		s := h.Core().Status()
		h.out.Suspicions = append(h.out.Suspicions, Suspicion{View: s.View, Faulty: s.Blacklist.Has(e.Peer),
			Turnaround: s.Judgement.Turnaround, Limit: s.Judgement.Limit})
	}
}
