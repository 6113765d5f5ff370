package session

import "github.com/primebft/prime/internal/proto/wire"

// Memory is what a table of any form remembers of a client.
type Memory struct {
	Client wire.ClientID
	Floor  uint64 // no number up to here is executed any more
	Runs   []Run  // of numbers that were executed, ascending, with gaps between them
}

// Run is consecutive numbers.
type Run struct{ From, To uint64 }

// Remember makes a table of what one of another form remembers: the client unused for longest comes first. Nobody knows
// any more who introduced what, so the replicas share it equally. A client with more runs than its part of a share
// keeps the newest, and executes nothing before them any more. now is the ordered time, Unix nanoseconds.
func Remember(floor uint64, clients []Memory, limits Limits, now int64) *Table {
	t := New(limits)
	t.floor = floor
	soon := uint64(max(0, now)/1000) + limits.grace()
	each := max(1, limits.Near()*limits.Replicas/max(1, len(clients)))
	for i := range clients {
		c := &clients[i]
		runs, low := c.Runs, c.Floor
		if more := len(runs) - each; more > 0 {
			runs, low = runs[more:], max(low, runs[more-1].To)
		}
		for _, r := range runs {
			in := 2 * (i % limits.Replicas)
			if r.From > soon {
				in++
			}
			t.carry(c.Client, low, run{from: r.From, to: r.To, list: uint16(in)})
		}
	}
	t.shrink()
	return t
}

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
