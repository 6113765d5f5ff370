package cluster

import (
	"fmt"
	"maps"
	"slices"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/sim/check"
	"github.com/primebft/prime/internal/sim/driver"
)

// History is the sequence of ordinals that correct replicas have executed. The first replica to execute an ordinal
// defines it, and all others must agree. The zero value is an empty history.
type History struct {
	Entries  []Entry                    // for ordinal 1, 2, ...
	ordinals map[check.UpdateKey]uint64 // of each update

	forcedEpoch *Epoch // see RollBack
	forcedAfter uint64
	former      []Entry // Entries before the rollback
}

// Entry is an executed ordinal.
type Entry struct {
	Chain [32]byte // the application's state after it
	Epoch *Epoch
}

// Len returns the last ordinal.
func (h *History) Len() uint64 { return uint64(len(h.Entries)) }

// Executed reports whether an update has taken effect.
func (h *History) Executed(u check.UpdateKey) bool { return h.ordinals[u] != 0 }

// Contains reports whether correct replicas had a state after an ordinal, which must be positive.
func (h *History) Contains(ordinal uint64, chain [32]byte) bool {
	return ordinal <= h.Len() && h.Entries[ordinal-1].Chain == chain
}

// RollBack discards the ordinals after the one at which a forced reconfiguration ends an epoch.
func (h *History) RollBack(e *Epoch, after uint64) {
	h.former = slices.Clone(h.Entries)
	h.forcedEpoch, h.forcedAfter, h.Entries = e, after, h.Entries[:min(after, h.Len())]
	maps.DeleteFunc(h.ordinals, func(_ check.UpdateKey, ordinal uint64) bool { return ordinal > after })
}

// Discards reports whether RollBack covers an ordinal. A replica may execute it until it learns of the rollback.
func (h *History) Discards(e *Epoch, ordinal uint64) bool {
	return e == h.forcedEpoch && ordinal > h.forcedAfter
}

// discarded reports whether RollBack has removed a state of an epoch. A replica that missed the rollback restarts with
// such a state.
func (h *History) discarded(e *Epoch, ordinal uint64, chain [32]byte) bool {
	return h.Discards(e, ordinal) && ordinal <= uint64(len(h.former)) && h.former[ordinal-1].Chain == chain
}

// record checks an ordinal or checkpoint that an application has just processed. first reports a new ordinal.
func (h *History) record(e *Epoch, app *driver.HashApp, d *effect.Delivery) (first bool, err error) {
	switch err = app.Follows(d); {
	case err != nil:
	case d.Jump != nil && !h.Contains(d.Ordinal, app.Chain) && !h.discarded(e, d.Ordinal, app.Chain):
		err = fmt.Errorf("resumes with a state of ordinal %d that no correct replica had", d.Ordinal)
	case app.Previous.Ordinal > d.Ordinal:
		err = fmt.Errorf("goes back from ordinal %d to %d", app.Previous.Ordinal, d.Ordinal)
	case d.Jump != nil || h.Discards(e, d.Ordinal):
	case d.Ordinal > h.Len():
		return true, h.extend(Entry{app.Chain, e}, d)
	case h.Entries[d.Ordinal-1].Epoch != e:
		err = fmt.Errorf("executes ordinal %d, which is of epoch %d", d.Ordinal, h.Entries[d.Ordinal-1].Epoch.Cluster.Epoch)
	case !h.Contains(d.Ordinal, app.Chain):
		err = fmt.Errorf("disagrees with another correct replica about the history up to ordinal %d", d.Ordinal)
	}
	return false, err
}

func (h *History) extend(e Entry, d *effect.Delivery) error {
	if h.Entries = append(h.Entries, e); h.ordinals == nil {
		h.ordinals = map[check.UpdateKey]uint64{}
	}
	for i := range d.Updates {
		key := check.KeyOf(&d.Updates[i])
		if before := h.ordinals[key]; before != 0 {
			return fmt.Errorf("executes update %d of a client in ordinals %d and %d", key.Seq, before, d.Ordinal)
		}
		h.ordinals[key] = d.Ordinal
	}
	return nil
}
