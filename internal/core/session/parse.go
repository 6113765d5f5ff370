package session

import "github.com/primebft/prime/internal/proto/wire"

// Parse reads the table that AppendState wrote at a replica with the same limits. Any bytes give a table or an error, a
// wire.Malformed; what is accepted is the only encoding of its table. Nothing aliases b.
func Parse(b []byte, limits Limits) (*Table, error) {
	t := New(limits)
	r := wire.NewReader(b)
	t.floor = r.U64()
	room := limits.Left() + limits.Most() // a change may have left too many, and others may have come since
	for i := range t.lists {
		count := r.U32()
		r.Check(uint64(count) <= uint64(room), "number of runs")
		room -= int(count)
		for ; count > 0 && r.Err() == nil; count-- {
			t.parse(&r, uint16(i))
		}
	}
	if err := r.Done(); err != nil {
		return nil, err
	}
	return t, nil
}

// parse reads the next run of a list.
func (t *Table) parse(r *wire.Reader, in uint16) {
	var client wire.ClientID
	copy(client[:], r.Bytes(len(client)))
	floor, next := r.U64(), run{from: r.U64(), to: r.U64(), list: in}
	r.Check(0 < next.from && next.from <= next.to, "run of numbers")
	s := t.find(client)
	if s != 0 {
		r.Check(t.sessions[s-1].floor == floor, "two floors of a session")
		r.Check(t.apart(t.sessions[s-1].root, &next), "runs that are one")
	}
	if r.Err() != nil {
		return
	}
	if s == 0 {
		s = t.open(client, floor)
	}
	t.add(s, next)
}

// apart reports whether a run has no number of another one of a tree, and does not continue one of its own list.
func (t *Table) apart(root place, next *run) bool {
	n := t.around(root, next.from)
	if n.below != 0 {
		if r := t.at(n.below); r.to >= next.from || r.to+1 == next.from && r.list == next.list {
			return false
		}
	}
	if n.above != 0 {
		if r := t.at(n.above); r.from <= next.to || r.from == next.to+1 && r.list == next.list {
			return false
		}
	}
	return true
}
