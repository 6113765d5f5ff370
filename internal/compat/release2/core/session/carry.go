package session

import "github.com/primebft/prime/internal/proto/wire"

// Carry makes a table with other limits that remembers the same. Of replicas that are not there any more others take
// over what they introduced.
func (t *Table) Carry(limits Limits) *Table {
	next := New(limits)
	next.floor = t.floor
	for i := range t.lists {
		in := uint16(2*(i/2%limits.Replicas) + i%2)
		for p := t.lists[i].first; p != 0; p = t.at(p).after {
			r := t.at(p)
			s := &t.sessions[r.session-1]
			next.carry(s.client, s.floor, run{from: r.from, to: r.to, list: in})
		}
	}
	next.shrink()
	return next
}

// carry adds a run that another table had. Runs that were apart because they counted for two replicas may be one now.
func (t *Table) carry(client wire.ClientID, floor uint64, next run) {
	s := t.find(client)
	if s == 0 {
		s = t.open(client, floor)
	}
	n := t.around(t.sessions[s-1].root, next.from)
	if n.below != 0 {
		if r := t.at(n.below); r.to+1 == next.from && r.list == next.list {
			next.from = r.from
			t.remove(n.below)
		}
	}
	if n.above != 0 {
		if r := t.at(n.above); next.to+1 == r.from && r.list == next.list {
			next.to = r.to
			t.remove(n.above)
		}
	}
	t.add(s, next)
}

// shrink forgets what there is no room for.
func (t *Table) shrink() {
	for i := range t.lists {
		room := t.limits.Near()
		if i%2 == 1 {
			room = t.limits.Far()
		}
		for int(t.lists[i].count) > room {
			t.forget(t.lists[i].first)
		}
	}
}
