package order

import (
	"cmp"
	"slices"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Eligible is, per origin, up to where at least a quorum of rows has preordered the origin's lane in one and the same
// incarnation; the zero Position where there is no such quorum (TDSC 2011 section 5.2, M(T)). A missing row is before
// everything. into, of n entries, receives it.
func Eligible(g group.Group, rows wire.Rows, into wire.Vector) {
	var column [group.MaxReplicas]wire.Position
	for c := range into {
		filled := 0
		for _, row := range rows {
			if row != nil {
				column[filled] = row.Msg.(*wire.Summary).Vector[c]
				filled++
			}
		}
		into[c] = quorumEntry(column[:filled], g.Quorum())
	}
}

// quorumEntry is the quorum-th highest entry of the incarnation that at least a quorum of entries has. It sorts column.
func quorumEntry(column []wire.Position, quorum int) wire.Position {
	slices.SortFunc(column, func(a, b wire.Position) int {
		if c := cmp.Compare(b.Incarnation, a.Incarnation); c != 0 {
			return c
		}
		return cmp.Compare(b.Seq, a.Seq)
	})
	for first := 0; first+quorum <= len(column); {
		last := first + quorum - 1
		if column[first].Incarnation == column[last].Incarnation {
			return column[last]
		}
		next := first
		for next < len(column) && column[next].Incarnation == column[first].Incarnation {
			next++
		}
		first = next
	}
	return wire.Position{}
}

// Time is the ordered time that a matrix gives: the (f+1)-th highest clock of its rows, Unix nanoseconds, and at least
// previous. Of the f+1 highest clocks one is correct, so liars cannot push it into the future; it never falls.
func Time(g group.Group, rows wire.Rows, previous int64) int64 {
	return clockOf(g, rows, previous)
}

// noTime is before every time.
const noTime = -1 << 63

// TimeOf is the ordered time that a proposal gives: that of its rows or, computed alike, of its CLOCKs, whichever is
// later.
func TimeOf(g group.Group, m *wire.PrePrepare, previous int64) int64 {
	return clockOf(g, m.Clocks, clockOf(g, m.Rows, previous))
}

// timeIn is the time in a PO-SUMMARY or a CLOCK.
func timeIn(e *wire.Envelope) int64 {
	if m, ok := e.Msg.(*wire.Clock); ok {
		return m.Time
	}
	return e.Msg.(*wire.Summary).Time
}

// clockOf is the (f+1)-th highest time in messages of distinct replicas, and at least previous.
func clockOf(g group.Group, list []*wire.Envelope, previous int64) int64 {
	var clocks [group.MaxReplicas]int64
	filled := 0
	for _, e := range list {
		if e != nil {
			clocks[filled] = timeIn(e)
			filled++
		}
	}
	if filled < g.OneCorrect() {
		return previous
	}
	slices.Sort(clocks[:filled])
	return max(previous, clocks[filled-g.OneCorrect()])
}

// Extension is what a proposal makes eligible.
type Extension struct {
	ByRows   wire.Vector      // with its rows alone
	Eligible wire.Vector      // with its offers too
	Named    []*wire.Envelope // the offers that count: the requests between the two
}

// Extend is what a proposal makes eligible after what was so before. Rows act first. Then an offer counts if it is the
// next of its lane, if the proposal's own time is not before the offer's, and if the ordinal has at most most numbers
// of the lane with it.
func Extend(g group.Group, most int, before wire.Vector, m *wire.PrePrepare) Extension {
	fresh := make(wire.Vector, len(before))
	Eligible(g, m.Rows, fresh)
	x := Extension{ByRows: raise(before, fresh)}
	if x.Eligible = x.ByRows; len(m.Offers) == 0 {
		return x
	}
	x.Eligible, x.Named = slices.Clone(x.ByRows), make([]*wire.Envelope, 0, len(m.Offers))
	time := TimeOf(g, m, noTime)
	for _, e := range m.Offers {
		i, request := e.Sender.Index(), e.Msg.(*wire.PreorderRequest)
		if request.Seq == x.Eligible[i].Seq+1 && time >= request.NotBefore && request.Seq-before[i].Seq <= uint64(most) {
			x.Eligible[i] = wire.Position{Incarnation: e.Incarnation, Seq: request.Seq}
			x.Named = append(x.Named, e)
		}
	}
	return x
}

// Extend is the function of that name, with the limits of this group.
func (s *State) Extend(before wire.Vector, m *wire.PrePrepare) Extension {
	return Extend(s.cfg.Group, s.cfg.InFlight, before, m)
}

// raise is the entry-by-entry maximum of two vectors, new.
func raise(a, b wire.Vector) wire.Vector {
	top := slices.Clone(a)
	for i := range b {
		if top[i].Less(b[i]) {
			top[i] = b[i]
		}
	}
	return top
}
