package delivery

import (
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/primebft/prime/internal/sys/chans"
)

// Limits of queries that wait.
const (
	queryPatience = time.Second // for the application to come to a query's ordinal, and to the query
	queryCost     = 1 << 10     // bytes that a query is charged besides its payload
	keyQueryBytes = 2 << 20     // of the queries of one key
	allQueryBytes = 64 << 20    // of all
)

// queryCalm is the time without a missed query that ends an overload. At a lagging replica, local queries are missed in
// waves, because each retry first waits for the backlog twice.
const queryCalm = 5 * time.Second

// Outcome is what became of a query.
type Outcome int

// The outcomes. The first two and the last come from the application.
const (
	Answered   Outcome = iota
	NoQuery            // the payload is none
	NotYet             // the application has not come to the query in time, or cannot be asked now
	Crowded            // the query gave way to others
	NoQuerier          // the application answers no queries
	Unmigrated         // the application has had no record of the running version, in which it could migrate its data
	Panicked           // the application panicked in the query
)

// Answer is the outcome of a query.
type Answer struct {
	Outcome Outcome
	AsOf    uint64 // Answered, NoQuery, Panicked: the last ordinal that the application had dealt with
	Result  []byte // Answered; only valid during the call that it is given to
}

// Query is a read that waits for the application.
type Query struct {
	Key     [32]byte // keys take turns, and share the capacity; zero for the replica's own queries
	Caller  [32]byte // the authenticated key that the application is told
	From    uint64   // the application has to have dealt with this ordinal
	Payload []byte
	Then    func(Answer) // is called once, by any goroutine, and must not wait
	// Period aligns the query if it is positive and the epoch uses views: the answer is as of its next boundary.
	Period time.Duration
	// Patient keeps the query while the application works through a backlog towards From. A new query would need a
	// later ordinal, and so never be answered while that backlog exceeds queryPatience.
	Patient bool
	// KeepsPlace, if it is set, reports whether the query should stay beyond queryPatience, behind other queries.
	// Such a query is exempt from the limit of its key, because its caller would only repeat it, behind newer ones.
	KeepsPlace func() bool

	approaches func(ordinal uint64) bool // see Records.approaches; nil unless Patient
}

func (q *Query) cost() int { return len(q.Payload) + queryCost }

// queries are those that wait. Whoever takes one out calls its Then, without the lock.
type queries struct {
	clock    Clock
	patience time.Duration
	wake     chan struct{} // a token when there may be one to answer
	views    *viewPool     // nil if the epoch uses none

	lastBatch time.Duration // of the application since the last turn; only Step uses it

	mu     sync.Mutex
	lines  map[[32]byte]*line
	turns  []*line // the same; the first is next
	bytes  int
	closed bool

	// A query is missed if it is Crowded, or expires although another was answered in its place.
	taken, asOf         uint64        // how many queries have had their turn, and the ordinal of the last turn
	firstMiss, lastMiss time.Duration // of the latest overload
}

// line is the queries of one key. None is empty.
type line struct {
	key   [32]byte
	lists [pinned + 1][]*waiting // each by the ordinal that they wait for, and then by age
	bytes int
}

// The lists of a line. The first ones have the aligned queries that wait for a boundary, by level.
const (
	unaligned = periodLevels + iota
	pinned    // aligned queries that have a view as of From, and wait for a worker
)

// insert puts a query into its list, before the first whose ordinal is later.
func (l *line) insert(w *waiting, later func(from uint64) bool) {
	list := l.lists[w.list]
	l.lists[w.list] = slices.Insert(list, sort.Search(len(list), func(i int) bool { return later(list[i].From) }), w)
}

// last returns the place of the query for the highest ordinal.
func (l *line) last() (list, at int) {
	list = -1
	for i, other := range l.lists {
		if len(other) > 0 && (list < 0 || other[len(other)-1].From > l.lists[list][at].From) {
			list, at = i, len(other)-1
		}
	}
	return list, at
}

type waiting struct {
	Query
	timer Timer         // nil once the query has been taken
	taken uint64        // queries.taken when its timer was set
	due   time.Duration // of the timer
	list  int           // of its line

	arrived, since time.Duration // with views: when it was added, and when it entered its list
}

func newQueries(clock Clock) *queries {
	return &queries{clock: clock, patience: queryPatience, wake: make(chan struct{}, 1), lines: map[[32]byte]*line{}}
}

// add lets a query wait. Where there is no room, the last in the line of its key gives way, or in the longest line. So
// nobody pushes out those who have less, and what a liar has made a client ask for, an ordinal that never comes, goes
// first.
func (qs *queries) add(q Query) {
	qs.mu.Lock()
	if qs.closed {
		qs.mu.Unlock()
		q.Then(Answer{Outcome: NotYet})
		return
	}
	w := &waiting{Query: q, taken: qs.taken, list: unaligned, arrived: qs.clock.Now()}
	w.since = w.arrived
	if qs.views != nil && q.Period > 0 {
		w.list = levelOf(q.Period)
	}
	l := qs.insert(w, qs.patience, func(from uint64) bool { return from > q.From })
	var p pending
	for l.bytes > keyQueryBytes && q.KeepsPlace == nil {
		p.crowded = append(p.crowded, qs.takeLast(l))
	}
	for qs.bytes > allQueryBytes {
		longest := slices.MaxFunc(qs.turns, func(a, b *line) int { return a.bytes - b.bytes })
		p.crowded = append(p.crowded, qs.takeLast(longest))
	}
	if len(p.crowded) > 0 {
		qs.noteMiss()
		qs.views.trim(&p)
	}
	qs.unlock(&p)
	chans.Wake(qs.wake)
}

// insert puts a query into its key's line, before the first whose ordinal is later. The caller holds the lock.
func (qs *queries) insert(w *waiting, patience time.Duration, later func(from uint64) bool) *line {
	l := qs.lines[w.Key]
	if l == nil {
		l = &line{key: w.Key}
		qs.lines[w.Key], qs.turns = l, append(qs.turns, l)
	}
	qs.setTimer(w, patience)
	l.insert(w, later)
	l.bytes, qs.bytes = l.bytes+w.cost(), qs.bytes+w.cost()
	return l
}

func (qs *queries) setTimer(w *waiting, patience time.Duration) {
	w.timer, w.due = qs.clock.AfterFunc(patience, func() { qs.expire(w) }), qs.clock.Now()+patience
}

// putBack undoes the last calls of next: the queries get their places, their keys' turns and their timeouts back.
func (qs *queries) putBack(taken []*waiting) {
	qs.mu.Lock()
	if qs.closed {
		qs.mu.Unlock()
		for _, w := range taken {
			w.Then(Answer{Outcome: NotYet})
		}
		return
	}
	defer qs.mu.Unlock()
	for _, w := range slices.Backward(taken) {
		again := &waiting{Query: w.Query, taken: w.taken, list: unaligned} // the timer of w may have fired
		l := qs.insert(again, max(w.due-qs.clock.Now(), 0), func(from uint64) bool { return from >= w.From })
		qs.turns = slices.Insert(slices.DeleteFunc(qs.turns, func(other *line) bool { return other == l }), 0, l)
	}
}

func (qs *queries) takeLast(l *line) *waiting {
	list, at := l.last()
	return qs.take(l, list, at)
}

// take takes a query out of its line. The caller holds the lock.
func (qs *queries) take(l *line, list, at int) *waiting {
	w := l.lists[list][at]
	w.timer.Stop()
	w.timer = nil
	if at == 0 { // the usual case moves no memory
		l.lists[list][0], l.lists[list] = nil, l.lists[list][1:]
	} else {
		l.lists[list] = slices.Delete(l.lists[list], at, at+1)
	}
	if list == pinned {
		qs.views.pinned[w.From]--
		if qs.views.pinned[w.From] == 0 {
			delete(qs.views.pinned, w.From)
		}
	}
	l.bytes, qs.bytes = l.bytes-w.cost(), qs.bytes-w.cost()
	if l.bytes == 0 {
		delete(qs.lines, w.Key)
		qs.turns = slices.DeleteFunc(qs.turns, func(other *line) bool { return other == l })
	}
	return w
}

// expire ends a query that has waited too long, unless somebody has taken it.
func (qs *queries) expire(w *waiting) {
	stays := w.approaches != nil && w.approaches(w.From)
	keepsPlace := w.KeepsPlace != nil && w.KeepsPlace()
	qs.mu.Lock()
	waits := !qs.closed && w.timer != nil
	if waits {
		if !stays && w.From <= qs.asOf { // a later ordinal may never come, because a view change can lower a read index
			if w.taken != qs.taken && w.list >= unaligned {
				qs.noteMiss()
			}
			stays = keepsPlace || w.KeepsPlace == nil && qs.waitsForView(w)
		}
		if stays {
			w.taken = qs.taken
			qs.setTimer(w, qs.patience)
		} else {
			l := qs.lines[w.Key]
			qs.take(l, w.list, slices.Index(l.lists[w.list], w))
		}
	}
	var p pending
	if waits && !stays {
		p.unanswered = []*waiting{w}
		qs.views.trim(&p)
	}
	qs.unlock(&p)
}

// noteMiss records a missed query. The caller holds the lock.
func (qs *queries) noteMiss() {
	now := qs.clock.Now()
	if qs.lastMiss == 0 || now-qs.lastMiss >= queryCalm {
		qs.firstMiss = now
	}
	qs.lastMiss = now
}

// next takes a query that can be answered as of an ordinal, of the key whose turn it is; nil if there is none.
func (qs *queries) next(asOf uint64) *waiting {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	at := slices.IndexFunc(qs.turns, func(l *line) bool {
		return len(l.lists[unaligned]) > 0 && l.lists[unaligned][0].From <= asOf
	})
	if at < 0 {
		return nil
	}
	l := qs.turns[at]
	qs.taken, qs.asOf = qs.taken+1, asOf
	qs.turns = append(slices.Delete(qs.turns, at, at+1), l)
	return qs.take(l, unaligned, 0)
}

// any reports whether a query waits.
func (qs *queries) any() bool {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	return qs.bytes > 0
}

// close ends all queries, and those that come later.
func (qs *queries) close() {
	qs.mu.Lock()
	lines := qs.turns
	qs.closed, qs.lines, qs.turns, qs.bytes = true, nil, nil, 0
	qs.mu.Unlock()
	qs.revoke()
	for _, l := range lines {
		for _, w := range slices.Concat(l.lists[:]...) {
			w.timer.Stop()
			w.Then(Answer{Outcome: NotYet})
		}
	}
}
