package session

import "github.com/primebft/prime/internal/proto/wire"

// place is where a session or a run is among those of its table, from 1; 0 is no place. They point to each other by
// place, so that the table is a few pieces of memory without pointers: an image of the core (package image) copies them
// as they are, however many clients there are.
type place uint32

// list is the runs of one share in order of use: the one unused for longest is first.
type list struct {
	first, last place
	count       uint32
}

// at is the run of a place. It is valid until the next run is added.
func (t *Table) at(p place) *run { return &t.runs[p-1] }

// find is the place of a client's session, 0 if there is none. The index is made when there is none: in a table of an
// image.
func (t *Table) find(client wire.ClientID) place {
	if t.places == nil {
		t.places = make(map[wire.ClientID]place, t.clients)
		for i := range t.sessions {
			if t.sessions[i].runs > 0 {
				t.places[t.sessions[i].client] = place(i + 1)
			}
		}
		t.indexHoldings()
	}
	return t.places[client]
}

// open makes a session for a client that has none. The caller adds a run to it.
func (t *Table) open(client wire.ClientID, floor uint64) place {
	p := t.freeSession
	if p == 0 {
		t.sessions = append(t.sessions, session{})
		p = place(len(t.sessions))
	} else {
		t.freeSession = t.sessions[p-1].root
	}
	t.sessions[p-1] = session{client: client, floor: floor}
	t.places[client] = p
	t.clients++
	return p
}

// close frees the place of a session without runs.
func (t *Table) close(p place) {
	delete(t.places, t.sessions[p-1].client)
	t.sessions[p-1] = session{root: t.freeSession}
	t.freeSession = p
	t.clients--
}

// add gives a session another run, as the last one used of its list.
func (t *Table) add(s place, r run) {
	p := t.freeRun
	if p == 0 {
		t.runs = append(t.runs, run{})
		p = place(len(t.runs))
	} else {
		t.freeRun = t.at(p).after
	}
	r.session, r.level = s, 1
	*t.at(p) = r
	t.pushBack(p)
	of := &t.sessions[s-1]
	of.root = t.insert(of.root, p)
	of.runs++
}

// remove frees the place of a run.
func (t *Table) remove(p place) {
	t.unlink(p)
	of := &t.sessions[t.at(p).session-1]
	of.root = t.cut(of.root, p)
	of.runs--
	*t.at(p) = run{after: t.freeRun}
	t.freeRun = p
}

// use makes a run the last one used of its list.
func (t *Table) use(p place) {
	if t.at(p).after == 0 {
		return
	}
	t.unlink(p)
	t.pushBack(p)
}

// pushBack makes a run that is not in its list the last one used.
func (t *Table) pushBack(p place) {
	r := t.at(p)
	l := &t.lists[r.list]
	if r.before, r.after = l.last, 0; r.before == 0 {
		l.first = p
	} else {
		t.at(r.before).after = p
	}
	l.last = p
	l.count++
	t.hold(p)
}

// unlink takes a run out of its list.
func (t *Table) unlink(p place) {
	r := t.at(p)
	l := &t.lists[r.list]
	if r.before == 0 {
		l.first = r.after
	} else {
		t.at(r.before).after = r.after
	}
	if r.after == 0 {
		l.last = r.before
	} else {
		t.at(r.after).before = r.before
	}
	l.count--
	t.release(p)
}
