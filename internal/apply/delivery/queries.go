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

	lastBatch time.Duration // of the application since the last turn; only Step uses it

	mu     sync.Mutex
	lines  map[[32]byte]*line
	turns  []*line // the same; the first is next
	bytes  int
	closed bool

	// A query is missed if it is Crowded, or expires although another was answered in its place.
	taken, asOf         uint64        // how many queries next has returned, and the ordinal for the last
	firstMiss, lastMiss time.Duration // of the latest overload
}

// line is the queries of one key, by the ordinal that they wait for, and then by age. None is empty.
type line struct {
	waiting []*waiting
	bytes   int
}

type waiting struct {
	Query
	timer Timer         // nil once the query has been taken
	taken uint64        // queries.taken when its timer was set
	due   time.Duration // of the timer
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
	l := qs.insert(&waiting{Query: q, taken: qs.taken}, qs.patience, func(from uint64) bool { return from > q.From })
	var gone []*waiting
	for l.bytes > keyQueryBytes && q.KeepsPlace == nil {
		gone = append(gone, qs.take(l, len(l.waiting)-1))
	}
	for qs.bytes > allQueryBytes {
		longest := slices.MaxFunc(qs.turns, func(a, b *line) int { return a.bytes - b.bytes })
		gone = append(gone, qs.take(longest, len(longest.waiting)-1))
	}
	if len(gone) > 0 {
		qs.noteMiss()
	}
	qs.mu.Unlock()
	chans.Wake(qs.wake)
	for _, w := range gone {
		w.Then(Answer{Outcome: Crowded})
	}
}

// insert puts a query into its key's line, before the first whose ordinal is later. The caller holds the lock.
func (qs *queries) insert(w *waiting, patience time.Duration, later func(from uint64) bool) *line {
	l := qs.lines[w.Key]
	if l == nil {
		l = &line{}
		qs.lines[w.Key], qs.turns = l, append(qs.turns, l)
	}
	qs.setTimer(w, patience)
	at := sort.Search(len(l.waiting), func(i int) bool { return later(l.waiting[i].From) })
	l.waiting = slices.Insert(l.waiting, at, w)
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
		again := &waiting{Query: w.Query, taken: w.taken} // the timer of w may have fired
		l := qs.insert(again, max(w.due-qs.clock.Now(), 0), func(from uint64) bool { return from >= w.From })
		qs.turns = slices.Insert(slices.DeleteFunc(qs.turns, func(other *line) bool { return other == l }), 0, l)
	}
}

// take takes a query out of its line. The caller holds the lock.
func (qs *queries) take(l *line, at int) *waiting {
	w := l.waiting[at]
	w.timer.Stop()
	w.timer = nil
	if at == 0 { // the usual case moves no memory
		l.waiting[0], l.waiting = nil, l.waiting[1:]
	} else {
		l.waiting = slices.Delete(l.waiting, at, at+1)
	}
	l.bytes, qs.bytes = l.bytes-w.cost(), qs.bytes-w.cost()
	if len(l.waiting) == 0 {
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
			if w.taken != qs.taken {
				qs.noteMiss()
			}
			stays = keepsPlace
		}
		if stays {
			w.taken = qs.taken
			qs.setTimer(w, qs.patience)
		} else {
			l := qs.lines[w.Key]
			qs.take(l, slices.Index(l.waiting, w))
		}
	}
	qs.mu.Unlock()
	if waits && !stays {
		w.Then(Answer{Outcome: NotYet})
	}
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
	at := slices.IndexFunc(qs.turns, func(l *line) bool { return l.waiting[0].From <= asOf })
	if at < 0 {
		return nil
	}
	l := qs.turns[at]
	qs.taken, qs.asOf = qs.taken+1, asOf
	qs.turns = append(slices.Delete(qs.turns, at, at+1), l)
	return qs.take(l, 0)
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
	for _, l := range lines {
		for _, w := range l.waiting {
			w.timer.Stop()
			w.Then(Answer{Outcome: NotYet})
		}
	}
}
