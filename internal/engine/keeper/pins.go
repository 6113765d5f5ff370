package keeper

import (
	"slices"

	"github.com/primebft/prime/internal/state/snapshot"
)

// KeepBase pins the checkpoint with the records of earlier epochs for the rest of this one.
func (k *Keeper) KeepBase(ordinal uint64) { k.base = ordinal }

// Base returns the ordinal that KeepBase was given, or 0.
func (k *Keeper) Base() uint64 { return k.base }

// KeepSpooled pins the checkpoint that a spool follows, and the one that is computed from it. Either may be 0.
func (k *Keeper) KeepSpooled(base, goal uint64) { k.spooled = [2]uint64{base, goal} }

// Lend pins a fetched checkpoint until the application has read it, or the stream has installed a later one.
func (k *Keeper) Lend(ordinal uint64) {
	if !slices.Contains(k.lent, ordinal) {
		k.lent = append(k.lent, ordinal)
	}
}

// Install says that the stream continues after a checkpoint, and reports whether that was fetched from peers.
func (k *Keeper) Install(ordinal uint64) (fetched bool) {
	k.Return(ordinal - 1)
	return slices.Contains(k.lent, ordinal)
}

// Return ends the loans up to an ordinal.
func (k *Keeper) Return(ordinal uint64) {
	k.lent = slices.DeleteFunc(k.lent, func(o uint64) bool { return o <= ordinal })
}

// BeginRead pins a checkpoint until the matching EndRead.
func (k *Keeper) BeginRead(ordinal uint64) { k.reading = append(k.reading, ordinal) }

// EndRead undoes one BeginRead, and ends the loan of the checkpoint.
func (k *Keeper) EndRead(ordinal uint64) {
	i := slices.Index(k.reading, ordinal)
	k.reading = slices.Delete(k.reading, i, i+1)
	k.Return(ordinal)
}

// Pins returns the checkpoints that the store must keep besides the stable one. served are those that peers are
// fetching, in ascending order. The store honors only snapshot.MaxPinned on each side of the stable checkpoint, so the
// pins are chosen by importance: peers cannot displace a checkpoint that this replica needs.
func (k *Keeper) Pins(served []uint64) []uint64 {
	all := slices.Concat([]uint64{k.base}, k.needed, k.reading, k.lent, k.spooled[:],
		[]uint64{k.offered, k.arrived, k.fetching.Ordinal})
	for _, ordinal := range slices.Backward(served) {
		all = append(all, ordinal)
	}
	var older, newer []uint64
	for _, ordinal := range all {
		side := &newer
		if ordinal < k.stable.Ordinal {
			side = &older
		}
		if ordinal != 0 && len(*side) < snapshot.MaxPinned && !slices.Contains(*side, ordinal) {
			*side = append(*side, ordinal)
		}
	}
	return append(older, newer...)
}
