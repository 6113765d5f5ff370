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
	t := remembered(floor, clients, limits, now)
	t.shrink(t.any)
	return t
}

// RememberRecent is Remember since rules 3: see CarryRecent.
func RememberRecent(floor uint64, clients []Memory, limits Limits, now int64) *Table {
	t := remembered(floor, clients, limits, now)
	t.age(now)
	return t
}

func remembered(floor uint64, clients []Memory, limits Limits, now int64) *Table {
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
	return t
}

// Carry makes a table with other limits that remembers the same. Of replicas that are not there any more others take
// over what they introduced. What does not fit into smaller shares is forgotten, however new it is: so a faulty replica
// that has filled its share with numbers ahead of the time can have clients refused whose clocks are right.
func (t *Table) Carry(limits Limits) *Table {
	next := t.carried(limits)
	next.shrink(t.any)
	return next
}

// CarryRecent is Carry since rules 3: what does not fit stays until it is old, so that no floor reaches a client whose
// clock is right. now is the ordered time, Unix nanoseconds.
func (t *Table) CarryRecent(limits Limits, now int64) *Table {
	next := t.carried(limits)
	next.age(now)
	return next
}

func (t *Table) carried(limits Limits) *Table {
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

// shrink forgets what there is no room for, of each share the run unused for longest first, until one may not go.
func (t *Table) shrink(may func(place) bool) {
	for i := range t.lists {
		room := t.limits.Near()
		if i%2 == 1 {
			room = t.limits.Far()
		}
		for l := &t.lists[i]; int(l.count) > room && may(l.first); {
			t.forget(l.first)
		}
	}
}

// any run may go.
func (t *Table) any(place) bool { return true }

// age forgets what there is no room for and is old. Newer runs go only where there are more than Left: then operators
// have made the table much smaller than what is in use, or have changed the shares again and again. Far runs go last:
// one of them raises the floor by minutes, a near one by Grace.
func (t *Table) age(now int64) {
	clock := uint64(max(0, now) / 1000)
	t.shrink(func(p place) bool { return t.old(p, clock) })
	more := -t.limits.Left()
	for i := range t.lists {
		more += int(t.lists[i].count)
	}
	for far := range uint16(2) {
		t.shrink(func(p place) bool {
			if more <= 0 || t.at(p).list%2 != far {
				return false
			}
			more--
			return true
		})
	}
}
