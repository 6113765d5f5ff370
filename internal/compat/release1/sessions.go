package release1

import (
	"github.com/primebft/prime/internal/core/session"
	"github.com/primebft/prime/internal/proto/wire"
)

// Sessions reads the sessions in a state of release 1: the floor for clients that are not remembered, and what is
// remembered of the others, the one unused for longest first. window is the cluster's limits.session_window.
func Sessions(state []byte, window int) (floor uint64, clients []session.Memory, err error) {
	r := wire.NewReader(state)
	floor = r.U64()
	for r.Len() > 0 && r.Err() == nil {
		var c session.Memory
		copy(c.Client[:], r.Bytes(len(c.Client)))
		low, high := r.U64(), r.U64()
		marks := make([]uint64, window/64)
		for i := range marks {
			marks[i] = r.U64()
		}
		if high >= uint64(window) {
			low = max(low, high-uint64(window))
		}
		c.Floor, c.Runs = low, runs(marks, high)
		clients = append(clients, c)
	}
	return floor, clients, r.Done()
}

// runs is the numbers that are marked, of which high is the highest.
func runs(marks []uint64, high uint64) (all []session.Run) {
	window := uint64(len(marks)) * 64
	first := uint64(1)
	if high >= window {
		first = high - window + 1
	}
	for seq := first; seq <= high && seq != 0; seq++ {
		if marks[seq%window/64]&(1<<(seq%64)) == 0 {
			continue
		}
		if n := len(all); n > 0 && all[n-1].To+1 == seq {
			all[n-1].To = seq
		} else {
			all = append(all, session.Run{From: seq, To: seq})
		}
	}
	return all
}
