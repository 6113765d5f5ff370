package keeper

import (
	"slices"

	"github.com/primebft/prime/internal/state/snapshot"
)

// KeepBase pins the checkpoint with the records of earlier epochs for the rest of this one.
func (k *Keeper) KeepBase(ordinal uint64) { k.base = ordinal }

// Base returns the ordinal that KeepBase was given, or 0.
func (k *Keeper) Base() uint64 { return k.base }

// Pins returns the checkpoints that the store must keep besides the stable one. served are those that peers are
// fetching, in ascending order. The store honors only snapshot.MaxPinned on each side of the stable checkpoint, so the
// pins are chosen by importance: peers cannot displace a checkpoint that this replica needs.
func (k *Keeper) Pins(served []uint64) []uint64 {
	all := slices.Concat([]uint64{k.base}, k.needed, []uint64{k.fetching.Ordinal})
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
