package delivery

import (
	"cmp"
	"context"
	"slices"
	"sort"
	"time"

	"github.com/primebft/prime/internal/sys/chans"
)

// This file assigns queries to views and workers. An unaligned query waits for a worker, and then takes any view that
// is recent enough. An aligned query waits for a boundary, is pinned to the views that are opened there, and then waits
// for a worker. Neither the application nor a query's Then is called under the lock.

// Limits of queries on views.
const (
	keyOrdinals      = 4                // at which the queries of one key are pinned
	spareViews       = 16               // with so many open, a boundary gets one view, and only for a key that has none
	mostViews        = 24               // with so many open, it gets none
	boundaryPatience = 3 * time.Second  // for a boundary, besides two periods; agreed time may lag by two seconds
	workerPatience   = 30 * time.Second // for a worker
	patientQueries   = 4                // at the head of a key's list get workerPatience, and the rest queryPatience
)

// viewPool is the views of an epoch. queries.mu guards it.
type viewPool struct {
	*viewer
	work    func(job)
	all     []*view
	pinned  map[uint64]int   // number of pinned queries, by ordinal
	running map[[32]byte]int // number of running queries, by key
	usage   workerUsage
	retryAt time.Duration // View is not called earlier
	alarm   Timer         // wakes the application's goroutine; may be nil
}

func newViewPool(v *viewer, work func(job)) *viewPool {
	return &viewPool{viewer: v, work: work, pinned: map[uint64]int{}, running: map[[32]byte]int{}}
}

// job is a query that has a view and a worker.
type job struct {
	ctx   context.Context
	query *waiting
	view  *view
	began time.Duration
}

// pending is the work that must be done without the lock.
type pending struct {
	jobs                []job
	unused              []*view
	crowded, unanswered []*waiting
	lacking             int // workers that wait for a new view
}

// unlock releases the lock, and does the pending work.
func (qs *queries) unlock(p *pending) {
	qs.mu.Unlock()
	for _, j := range p.jobs {
		go qs.views.work(j)
	}
	for _, v := range p.unused {
		qs.views.release(v)
	}
	for _, w := range p.crowded {
		w.Then(Answer{Outcome: Crowded})
	}
	for _, w := range p.unanswered {
		w.Then(Answer{Outcome: NotYet})
	}
}

// demand returns how many views to open at a position, for aligned and for other queries.
func (qs *queries) demand(at viewpoint) (aligned, single int) {
	var p pending
	qs.mu.Lock()
	defer qs.unlock(&p)
	pool := qs.views
	qs.asOf = at.ordinal
	have, due := pool.alignedAt(at.ordinal), 0
	for _, l := range qs.linesDue(at) {
		held := l.ordinalsHeld(at.ordinal)
		room := have > 0 || len(pool.all) < spareViews || held == 0 && len(pool.all) < mostViews
		if held < keyOrdinals && room {
			due += l.countDue(at)
			continue
		}
		p.crowded = append(p.crowded, qs.takeDue(l, at)...)
		qs.noteMiss()
	}
	if due > 0 {
		wanted := min(due+pool.pinned[at.ordinal], pool.workers) - have
		aligned = max(min(wanted, spareViews-len(pool.all)), 1-have, 0)
		qs.pin(at)
	}
	qs.schedule(&p)
	if wait := pool.retryAt - qs.clock.Now(); wait > 0 {
		qs.wakeAfter(wait)
		return 0, 0
	}
	qs.awaitQuiet(at)
	return aligned, p.lacking
}

// supply takes the views that were opened after demand.
func (qs *queries) supply(at viewpoint, opened []*view) {
	var p pending
	qs.mu.Lock()
	defer qs.unlock(&p)
	qs.views.all = append(qs.views.all, opened...)
	qs.pin(at)
	if qs.schedule(&p); p.lacking > 0 {
		chans.Wake(qs.wake)
	}
}

// postpone keeps the queries waiting after app.ErrViewLater.
func (qs *queries) postpone() {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	qs.views.retryAt = qs.clock.Now() + viewRetry
	qs.views.excused.Store(int64(qs.clock.Now() + queryPatience))
	qs.wakeAfter(viewRetry)
}

// unalign makes the aligned queries that are due available to next.
func (qs *queries) unalign(at viewpoint) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	for _, l := range qs.linesDue(at) {
		qs.moveDue(l, at, unaligned)
	}
}

// finish ends a job, and returns the next one for its worker, if there is one.
func (qs *queries) finish(j job, broken bool) (next job, ok bool) {
	var p pending
	qs.mu.Lock()
	defer qs.unlock(&p)
	pool, v, key := qs.views, j.view, j.query.Key
	broken = broken || j.ctx.Err() != nil // revoked after the query returned
	v.cancel()
	v.cancel = nil
	pool.excused.Store(int64(qs.clock.Now() + queryPatience)) // the next view may take a batch to open
	pool.busy.Add(-1)
	pool.usage.charge(key, j.began, qs.clock.Now())
	if pool.running[key]--; pool.running[key] == 0 {
		delete(pool.running, key)
	}
	if broken {
		pool.all, p.unused = slices.DeleteFunc(pool.all, func(other *view) bool { return other == v }), []*view{v}
		if pool.pinned[v.asOf] > 0 && pool.alignedAt(v.asOf) == 0 {
			qs.unpin(&p, func(ordinal uint64) bool { return ordinal == v.asOf })
		}
	}
	if qs.schedule(&p); p.lacking > 0 {
		chans.Wake(qs.wake)
	}
	if len(p.jobs) > 0 {
		next, ok, p.jobs = p.jobs[0], true, p.jobs[1:]
	}
	return next, ok
}

// revoke ends the running and the pinned queries. Each view is released once its query has returned.
func (qs *queries) revoke() {
	if qs.views == nil {
		return
	}
	var p pending
	qs.mu.Lock()
	defer qs.unlock(&p)
	for _, v := range qs.views.all {
		if v.cancel != nil {
			v.cancel()
		}
	}
	qs.unpin(&p, func(uint64) bool { return true })
	clear(qs.views.pinned) // close has taken the queries without counting them
	qs.views.trim(&p)
}

// The following methods need the lock.

// schedule gives the free workers to the keys, and frees the views that are left. A key that needs a new view keeps its
// worker, or keys with pinned queries would always overtake it.
func (qs *queries) schedule(p *pending) {
	pool := qs.views
	var lacking []*line
	for range pool.workers - int(pool.busy.Load()) {
		at := qs.nextLine(lacking)
		if at < 0 {
			break
		}
		l := qs.turns[at]
		list, v, _ := qs.choose(l)
		if v == nil {
			lacking, p.lacking = append(lacking, l), p.lacking+1
			continue
		}
		qs.taken++
		qs.turns = append(slices.Delete(qs.turns, at, at+1), l)
		j := job{query: qs.take(l, list, 0), view: v, began: qs.clock.Now()}
		j.ctx, v.cancel = context.WithTimeout(context.Background(), maxQueryTime)
		pool.busy.Add(1)
		pool.running[l.key]++
		p.jobs = append(p.jobs, j)
	}
	pool.trim(p)
}

// nextLine returns the index in turns of the key that gets a free worker, or -1. That key has the fewest running
// queries, and then the least recent usage. The turn only breaks ties, because a key loses it when its queries expire.
func (qs *queries) nextLine(except []*line) int {
	pool, best := qs.views, -1
	var fewest int
	var least time.Duration
	for at, l := range qs.turns {
		running, used := pool.running[l.key], pool.usage.byKey[l.key]
		if best >= 0 && cmp.Or(cmp.Compare(running, fewest), cmp.Compare(used, least)) >= 0 {
			continue
		}
		_, _, ready := qs.choose(l)
		if ready && running < pool.workers-1 && !slices.Contains(except, l) {
			best, fewest, least = at, running, used
		}
	}
	return best
}

// choose returns the list with the oldest query of a key that can run, and its view; nil if it needs a new one.
func (qs *queries) choose(l *line) (list int, v *view, ready bool) {
	var first *waiting
	if waiting := l.lists[unaligned]; len(waiting) > 0 && waiting[0].From <= qs.asOf {
		first = waiting[0]
	}
	if waiting := l.lists[pinned]; len(waiting) > 0 && (first == nil || waiting[0].arrived <= first.arrived) {
		if v := qs.views.free(func(v *view) bool { return v.aligned && v.asOf == waiting[0].From }); v != nil {
			return pinned, v, true
		}
	}
	if first == nil {
		return 0, nil, false
	}
	return unaligned, qs.views.free(func(v *view) bool { return !v.aligned && v.asOf >= first.From }), true
}

func (pool *viewPool) free(fits func(*view) bool) *view {
	for _, v := range pool.all {
		if v.cancel == nil && fits(v) {
			return v
		}
	}
	return nil
}

// alignedAt counts the views for the pinned queries of an ordinal.
func (pool *viewPool) alignedAt(ordinal uint64) (count int) {
	for _, v := range pool.all {
		if v.aligned && v.asOf == ordinal {
			count++
		}
	}
	return count
}

// trim removes the free views, except one for each pinned query. The pool may be nil.
func (pool *viewPool) trim(p *pending) {
	if pool == nil {
		return
	}
	kept := map[uint64]int{}
	pool.all = slices.DeleteFunc(pool.all, func(v *view) bool {
		switch {
		case v.cancel != nil:
		case v.aligned && kept[v.asOf] < pool.pinned[v.asOf]:
			kept[v.asOf]++
		default:
			p.unused = append(p.unused, v)
			return true
		}
		return false
	})
}

// pin binds the aligned queries that are due to the views of a position, if it has any.
func (qs *queries) pin(at viewpoint) {
	if qs.views.alignedAt(at.ordinal) == 0 {
		return
	}
	for _, l := range qs.linesDue(at) {
		if l.ordinalsHeld(at.ordinal) < keyOrdinals {
			qs.moveDue(l, at, pinned)
		}
	}
}

// unpin ends the pinned queries of some ordinals.
func (qs *queries) unpin(p *pending, of func(ordinal uint64) bool) {
	for _, l := range slices.Clone(qs.turns) {
		for i := len(l.lists[pinned]) - 1; i >= 0; i-- {
			if of(l.lists[pinned][i].From) {
				p.unanswered = append(p.unanswered, qs.take(l, pinned, i))
			}
		}
	}
}

// due returns the aligned queries of a level that are answered at a position.
func (l *line) due(level int, at viewpoint) []*waiting {
	list := l.lists[level]
	if len(list) == 0 || !at.serves(level) {
		return nil
	}
	return list[:sort.Search(len(list), func(i int) bool { return list[i].From > at.ordinal })]
}

func (l *line) countDue(at viewpoint) (count int) {
	for level := range periodLevels {
		count += len(l.due(level, at))
	}
	return count
}

func (qs *queries) linesDue(at viewpoint) (lines []*line) {
	for _, l := range qs.turns {
		if l.countDue(at) > 0 {
			lines = append(lines, l)
		}
	}
	return lines
}

func (qs *queries) takeDue(l *line, at viewpoint) (taken []*waiting) {
	for level := range periodLevels {
		for range l.due(level, at) {
			taken = append(taken, qs.take(l, level, 0))
		}
	}
	return taken
}

// moveDue moves the aligned queries that are due to another list. Their key keeps its turn.
func (qs *queries) moveDue(l *line, at viewpoint, to int) {
	for level := range periodLevels {
		due := l.due(level, at)
		for _, w := range due {
			w.From, w.list, w.since = at.ordinal, to, qs.clock.Now()
			l.insert(w, func(from uint64) bool { return from > w.From })
		}
		if to == pinned && len(due) > 0 {
			qs.views.pinned[at.ordinal] += len(due)
		}
		l.lists[level] = slices.Delete(l.lists[level], 0, len(due))
	}
}

// ordinalsHeld counts the ordinals, other than the given one, at which the key has pinned queries.
func (l *line) ordinalsHeld(except uint64) (count int) {
	for list := l.lists[pinned]; len(list) > 0; {
		ordinal := list[0].From
		if ordinal != except {
			count++
		}
		list = list[sort.Search(len(list), func(i int) bool { return list[i].From > ordinal }):]
	}
	return count
}

// awaitQuiet sets the alarm for the first aligned query that will be due if no ordinal arrives.
func (qs *queries) awaitQuiet(at viewpoint) {
	for level := 0; level < periodLevels && at.quiet >= 0; level++ {
		waits := func(l *line) bool { return len(l.lists[level]) > 0 && l.lists[level][0].From <= at.ordinal }
		if !at.serves(level) && slices.ContainsFunc(qs.turns, waits) {
			qs.wakeAfter(shortestPeriod<<level - at.quiet)
			return
		}
	}
}

func (qs *queries) wakeAfter(d time.Duration) {
	if qs.views.alarm != nil {
		qs.views.alarm.Stop()
	}
	qs.views.alarm = qs.clock.AfterFunc(d, func() { chans.Wake(qs.wake) })
}

// waitsForView reports whether a query whose ordinal has been reached should stay beyond queryPatience.
func (qs *queries) waitsForView(w *waiting) bool {
	pool, now := qs.views, qs.clock.Now()
	if pool == nil || now >= w.since+qs.lines[w.Key].patience(w) {
		return false
	}
	return w.list != unaligned || pool.busy.Load() > 0 || now < time.Duration(pool.excused.Load())
}

// patience returns how long a query may stay in its list. A long wait for all of a key's queries would hide an overload
// from its client, and the workers would run only queries that their callers have abandoned.
func (l *line) patience(w *waiting) time.Duration {
	list := l.lists[w.list]
	switch {
	case w.list < periodLevels:
		return 2*shortestPeriod<<w.list + boundaryPatience
	case slices.Contains(list[:min(len(list), patientQueries)], w):
		return workerPatience
	}
	return queryPatience
}
