// Package session remembers which updates of which clients have taken effect, so that each does so once, however often
// and through however many replicas it is introduced. The table is replicated state: it changes only as ordered updates
// execute, and two correct replicas that executed the same ordinals hold equal tables.
//
// A session needs no opening. A client's numbers start at its clock, in microseconds since 1970, and rise by one for
// each update. So what it has executed is a few runs of consecutive numbers, and the table remembers exactly these.
//
// Memory is bounded, and any replica may be faulty and introduce whatever it likes, in the name of any client where
// clients do not sign. These rules keep it from harming the clients of others:
//   - Share: each run counts for the replica that introduced its first update. A replica that has no room left for
//     another run makes room by forgetting one of its own, the one unused for longest.
//   - Floor: whatever is forgotten raises a floor, and no number up to there is executed again. The floor is that of
//     the run's client, and once nothing of the client is left, that of all clients who are not remembered.
//   - Grace: a run is forgotten only if it ends more than Grace before the ordered time, which f liars cannot push. So
//     no floor reaches a client whose clock is right. If the run is not old enough, the update is refused instead.
//   - Ceiling: no number may be more than Ahead beyond the ordered time. Numbers more than Grace beyond it have a
//     smaller share of their own, because they cannot be forgotten for long.
//
// No source in the papers, which leave duplicates to the application; see docs/divergence.md.
package session

import (
	"cmp"
	"encoding/binary"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Ahead is how far a sequence number may be beyond the ordered time.
const Ahead = 10 * time.Minute

// Grace is how far a client's clock may be behind the ordered time, or beyond it, without any consequence.
const Grace = 10 * time.Second

// Limits bounds a table.
type Limits struct {
	Replicas int
	Sessions int           // a quarter of the runs that all replicas may have together
	Grace    time.Duration // 0: Grace
}

// Near is how many runs a replica may have that began at most Grace beyond the ordered time.
func (l Limits) Near() int { return max(4, (4*l.Sessions+l.Replicas-1)/l.Replicas) }

// Far is how many it may have that began later.
func (l Limits) Far() int { return l.Near() / 4 }

// grace is in the unit of numbers.
func (l Limits) grace() uint64 { return uint64(cmp.Or(l.Grace, Grace) / time.Microsecond) }

// Table is the sessions of all clients. Make one with New.
type Table struct {
	limits Limits
	floor  uint64 // no number up to here is executed of a client that is not remembered
	lists  []list // of each replica two: its near runs, and its far ones

	// Both by place; those that are free are linked.
	sessions    []session
	runs        []run
	freeSession place
	freeRun     place
	clients     int // that are remembered

	places map[wire.ClientID]place `image:"-"` // what sessions says; nil until it is needed
}

// session is what is remembered of one client.
type session struct {
	client wire.ClientID
	floor  uint64 // no number up to here is executed any more
	root   place  // of the tree of its runs, in order of their numbers; of a free place, the next free one
	runs   uint32
}

// run is consecutive numbers that have all been executed.
type run struct {
	from, to      uint64
	session       place
	left, right   place // in its session's tree
	before, after place // in its list; of a free place, after is the next free one
	level         uint16
	list          uint16
}

// New returns an empty table.
func New(limits Limits) *Table { return &Table{limits: limits, lists: make([]list, 2*limits.Replicas)} }

// Len is how many clients are remembered.
func (t *Table) Len() int { return t.clients }

// Executed reports what is known of an update before it is ordered: Duplicate or Expired if it can never take effect,
// zero if it may.
func (t *Table) Executed(client wire.ClientID, seq uint64) effect.Why {
	_, why := t.look(t.find(client), seq)
	return why
}

// look finds the runs around a number of a session, which may be 0: none.
func (t *Table) look(s place, seq uint64) (around neighbours, why effect.Why) {
	floor := t.floor
	if s != 0 {
		around, floor = t.around(t.sessions[s-1].root, seq), t.sessions[s-1].floor
	}
	switch {
	case around.below != 0 && seq <= t.at(around.below).to:
		why = effect.Duplicate
	case seq <= floor:
		why = effect.Expired
	}
	return around, why
}

// Execute decides whether an ordered update takes effect (zero) and, if so, remembers it. The update may take effect
// later if the reason is Crowded: then only its origin has no room for it. now is the ordered time of its ordinal, Unix
// nanoseconds.
func (t *Table) Execute(origin group.ID, client wire.ClientID, seq uint64, now int64) effect.Why {
	clock := uint64(max(0, now) / 1000)
	if seq > clock+uint64(Ahead/time.Microsecond) {
		return effect.Expired
	}
	s := t.find(client)
	around, why := t.look(s, seq)
	switch {
	case why != 0:
		return why
	case around.below != 0 && t.at(around.below).to+1 == seq:
		t.extend(around, seq)
	case around.above != 0 && t.at(around.above).from == seq+1:
		t.at(around.above).from = seq
		t.use(around.above)
	default:
		return t.begin(origin, client, s, seq, clock)
	}
	return 0
}

// extend adds the number after a run to it. If it closes the gap to the next run, the two become one, unless they count
// for different replicas: nobody may get the run of another's client into his own share.
func (t *Table) extend(around neighbours, seq uint64) {
	r := t.at(around.below)
	r.to = seq
	t.use(around.below)
	if around.above == 0 {
		return
	}
	if next := t.at(around.above); next.from == seq+1 && next.list == r.list {
		r.to = next.to
		t.remove(around.above)
	}
}

// begin makes a new run of one number, for a client whose session is s; 0: it has none.
func (t *Table) begin(origin group.ID, client wire.ClientID, s place, seq, clock uint64) effect.Why {
	in, room, grace := 2*origin.Index(), t.limits.Near(), t.limits.grace()
	if seq > clock+grace {
		in, room = in+1, t.limits.Far()
	}
	var oldest place
	if l := &t.lists[in]; int(l.count) >= room {
		if oldest = l.first; t.at(oldest).to >= clock-min(clock, grace) {
			return effect.Crowded
		}
	}
	if s == 0 {
		s = t.open(client, t.floor)
	}
	t.add(s, run{from: seq, to: seq, list: uint16(in)})
	if oldest != 0 {
		t.forget(oldest)
	}
	return 0
}

// forget forgets a run: nothing up to its end is executed again.
func (t *Table) forget(p place) {
	at := t.at(p).session
	s := &t.sessions[at-1]
	s.floor = max(s.floor, t.at(p).to)
	if t.remove(p); s.runs == 0 {
		t.floor = max(t.floor, s.floor)
		t.close(at)
	}
}

// Used is the highest number up to which a client's count as used. Those that are more than Grace beyond the ordered
// time do not matter: the client will not come to them soon, and anybody may have introduced them.
func (t *Table) Used(client wire.ClientID, now int64) uint64 {
	s := t.find(client)
	if s == 0 {
		return t.floor
	}
	used := t.sessions[s-1].floor
	if last := t.around(t.sessions[s-1].root, uint64(max(0, now)/1000)+t.limits.grace()).below; last != 0 {
		used = max(used, t.at(last).to)
	}
	return used
}

// AppendState appends a canonical encoding of the table, so that replicas can compare theirs: the floor, then for each
// list the number of its runs, and these in order of use, each with its client and the client's floor.
func (t *Table) AppendState(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, t.floor)
	for i := range t.lists {
		b = binary.LittleEndian.AppendUint32(b, t.lists[i].count)
		for p := t.lists[i].first; p != 0; p = t.at(p).after {
			r := t.at(p)
			s := &t.sessions[r.session-1]
			b = append(b, s.client[:]...)
			b = binary.LittleEndian.AppendUint64(b, s.floor)
			b = binary.LittleEndian.AppendUint64(b, r.from)
			b = binary.LittleEndian.AppendUint64(b, r.to)
		}
	}
	return b
}
