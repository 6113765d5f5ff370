package client

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

const (
	mostUnequal = 3                // rounds with answers that are new enough and not equal; then the query is ordered
	leastWait   = time.Millisecond // for the replicas beyond a quorum, and the first pause between rounds
	// waitingRound outlasts the second for which replicas hold a query, so that they hold only one copy of it.
	waitingRound = 2 * time.Second
	// displacedRound is that second. A query that replicas have no space to hold is not repeated more often than others.
	displacedRound = time.Second
)

// question is what a caller asks.
type question struct {
	payload []byte
	floor   uint64 // the answer must be as of this ordinal, or a later one
}

// reading is one query in one epoch. It is asked of all replicas, in rounds that have the same number. The tally
// decides what is believed; all that is here is when to ask again.
type reading struct {
	cfg      *Config
	links    []*link
	group    group.Group
	epoch    uint32
	mayOrder bool
	floor    readFloor     // the client's, when the read began
	retry    time.Duration // the longest round
	wake     chan struct{} // a token when there is something new

	mu      sync.Mutex
	query   clientwire.Query // of this round
	tally   *clientwire.Tally
	sent    []sentQuery // by link
	heard   group.Set   // replicas that have answered this round, or whose earlier answer still counts
	marked  group.Set   // … and those that had given a mark when it began
	began   time.Time   // zero before the first
	due     time.Time   // when the next one begins
	owed    bool        // a connected replica has yet to answer this round
	rounds  int
	unequal int
	alignment

	// Only the goroutine of the query uses these.
	deferred  bool   // see Tally.Deferred; as of the last round
	displaced bool   // see Tally.Displaced; the next round begins early if the client learns of the ordinal
	reached   uint64 // the highest ordinal that the client knows to be executed
	answered  bool
}

// sentQuery is the last copy of a query that a replica was sent. A replica answers each copy, so it gets no other while
// it may be executing this one.
type sentQuery struct {
	connection uint64 // 0: the replica is to be asked
	atLeast    uint64
	state      queryState
}

type queryState int

const (
	queryAnswered queryState = iota
	queryOwed                // sent in this round
	queryOverdue             // sent in an earlier round, and still unanswered
)

func newReading(cfg *Config, links []*link, q question, mayOrder bool, retry time.Duration) (*reading, error) {
	g, err := wholeGroup(cfg)
	if err != nil {
		return nil, err
	}
	epoch := running(cfg, links)
	tally := clientwire.NewTally(g, epoch)
	if tally.Floor = q.floor; q.floor > 0 {
		retry = max(retry, waitingRound)
	}
	return &reading{
		cfg: cfg, links: links, group: g, epoch: epoch, mayOrder: mayOrder, retry: retry, wake: make(chan struct{}, 1),
		query: clientwire.Query{Payload: q.payload}, tally: tally, sent: make([]sentQuery, len(links)),
		alignment: alignment{copies: make([]copyCount, len(links))},
	}, nil
}

// hear counts a replica's answer.
func (r *reading) hear(from *link, a *clientwire.Answer) {
	at := slices.Index(r.links, from)
	if at < 0 { // another replica may have had its number
		return
	}
	r.mu.Lock()
	before := r.tally.Marked()
	r.tally.Add(from.id, a)
	copies := &r.copies[at]
	copies.unanswered = max(copies.unanswered-1, 0)
	if a.Status.OfState() {
		r.results = r.results.With(from.id)
	}
	switch sent := &r.sent[at]; {
	case r.aligned():
		if copies.unanswered == 0 && sent.state == queryOwed {
			r.heard, sent.state = r.heard.With(from.id), queryAnswered
		}
	case a.Status.OfState() && a.AsOf >= r.query.AtLeast, !a.Status.OfState() && sent.state != queryOverdue:
		r.heard, sent.state = r.heard.With(from.id), queryAnswered
	case sent.state == queryOverdue, r.tally.Marked() != before: // asked in an earlier round, or only for its mark
		*sent = sentQuery{}
	}
	r.mu.Unlock()
	signal(r.wake)
}

// look does what is to be done now, and says when to look again at the latest. A zero time says that it is over.
func (r *reading) look(now time.Time) (a Answer, due time.Time, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if index, ok := r.tally.ReadIndex(); ok && index < max(r.floor.ordinal, r.floor.earlier) {
		return a, due, belowFloor{index}
	}
	if b, ok := r.tally.Believed(); ok {
		switch b.Status {
		case clientwire.NoQuery:
			return a, due, ErrNoQuery
		case clientwire.QueryFailed:
			return a, due, ErrQueryFailed
		case clientwire.AnswerTooBig:
			return a, due, ErrAnswerTooLarge
		}
		return Answer{Epoch: r.epoch, Ordinal: b.AsOf, Value: b.Result}, due, nil
	}
	switch barrier, ok := r.tally.Barrier(); {
	case r.began.IsZero():
		r.asked = now
		r.begin(now, r.tally.Floor, 0)
	case ok && barrier < r.query.AtLeast && r.tally.Marked() != r.marked: // what was asked for may never come
		r.begin(now, barrier, r.tally.Recent())
	case !now.Before(r.due):
		usable := r.tally.Recent()
		if ok && r.conflicts(usable) {
			usable = 0
			if r.tally.Orderable() {
				r.unequal++
			}
		}
		if r.mayOrder && r.unequal >= mostUnequal && r.tally.LackViews() {
			return a, due, errUnequal
		}
		if r.heard.Len() < r.group.Quorum() || !r.tally.Waiting() { // a wait for an ordinal lengthens no later pause
			r.rounds++
		}
		r.deferred = r.tally.Deferred()
		r.choosePeriod(now)
		r.begin(now, barrier, usable)
	}
	r.owed = r.ask()
	if why, ok := r.tally.Refused(); ok {
		return a, due, fmt.Errorf("%w%s", refusal(why), r.said())
	}
	r.pace(now, r.owed)
	if soon := now.Add(r.retry); r.aligned() && soon.Before(r.due) { // a link's buffer may have been full
		return a, soon, nil
	}
	return a, r.due, nil
}

func refusal(why clientwire.Status) error {
	switch why {
	case clientwire.NotReader:
		return ErrNotReader
	case clientwire.QueryTooBig:
		return ErrOversized
	}
	return ErrQueriesUnsupported
}

// conflicts reports whether the recent answers, which do not match, should be replaced. Until a quorum has answered
// the round, a replica that is still executing the query may yet match one of them.
func (r *reading) conflicts(recent group.Set) bool {
	return recent.Len() >= r.group.OneCorrect() && (r.heard.Len() >= r.group.Quorum() || !r.owed)
}

// begin begins a round. It asks neither the replicas whose answers are still usable, nor those that owe one. An aligned
// round asks all, because a replica that is asked later would miss the common ordinal.
func (r *reading) begin(now time.Time, atLeast uint64, usable group.Set) {
	r.query.AtLeast, r.heard, r.marked = atLeast, 0, r.tally.Marked()
	r.began, r.due = now, now.Add(r.retry)
	if r.aligned() {
		r.due = now.Add(alignedRound)
		clear(r.sent)
		return
	}
	for i, l := range r.links {
		switch sent := &r.sent[i]; {
		case sent.state != queryAnswered && sent.atLeast <= atLeast:
			sent.state = queryOverdue
		case sent.state == queryAnswered && sent.connection != 0 && usable.Has(l.id):
			r.heard = r.heard.With(l.id)
		default:
			*sent = sentQuery{}
		}
	}
}

// pace brings the next round forward. Once a quorum has answered, the others get as long again, because their marks may
// make it needless; they may be silent for ever, too. After the first rounds there are pauses, which grow.
func (r *reading) pace(now time.Time, owed bool) {
	wait := time.Duration(0)
	quorum := r.heard.Len() >= r.group.Quorum()
	r.displaced = quorum && r.reached < r.tally.Floor && r.tally.Displaced()
	switch {
	case r.displaced:
		r.due = r.began.Add(displacedRound)
		return
	case quorum && r.tally.Waiting(): // until the next round, no replica would report the ordinal
		r.due = r.began.Add(r.cfg.BackoffMin)
		return
	case owed && quorum && r.tally.Floor > 0: // most of the round may have been the wait for the ordinal
		wait = max(leastWait, min(now.Sub(r.began), r.cfg.BackoffMin))
	case owed && quorum:
		wait = max(leastWait, now.Sub(r.began))
	case owed || r.heard == 0:
		return
	}
	if late := r.rounds + 1 - mostUnequal; late >= 0 {
		wait = max(wait, min(leastWait<<min(late, 16), r.cfg.BackoffMin))
	}
	if due := now.Add(wait); due.Before(r.due) {
		r.due = due
	}
}

// ask sends this round's query on every connection that has not had it, and reports whether any owes an answer.
func (r *reading) ask() (owed bool) {
	for i, l := range r.links {
		l.mu.Lock()
		why, _ := r.unfit(l)
		if why != 0 {
			r.tally.Add(l.id, &clientwire.Answer{Epoch: r.epoch, Status: why})
		} else if l.up && l.connection.group == r.group {
			if r.sent[i].connection != l.connection.number && len(l.buf) <= r.cfg.BufferBytes {
				r.send(i, l)
			}
			owed = owed || !r.heard.Has(l.id)
		}
		l.mu.Unlock()
	}
	return owed
}

// unfit is the answer that a replica has given before it is asked, and that for people; 0 if there is none. The caller
// holds l.mu.
func (r *reading) unfit(l *link) (clientwire.Status, string) {
	switch {
	case l.denied:
		return clientwire.NotReader, l.why
	case !l.up || l.epoch != r.epoch:
		return 0, l.why
	case l.connection.group != r.group:
		return clientwire.NoQuerier, fmt.Sprintf("its group is %s, and the client needs all replicas", l.connection.group)
	}
	return 0, ""
}

// givenUp is the error of a reading whose context has ended, with what each replica has said last.
func (r *reading) givenUp(cause error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	text := r.said()
	if r.tally.Waiting() {
		return fmt.Errorf("client: the replicas have reported no ordinal after %d yet: %w%s", r.tally.Floor-1, cause, text)
	}
	if marks := r.tally.Marked().Len(); marks < r.group.Quorum() {
		text = fmt.Sprintf("; %d replicas of epoch %d returned a read index, %d are needed%s",
			marks, r.epoch, r.group.Quorum(), text)
	}
	if r.unequal > 0 || r.aligned() {
		return fmt.Errorf("%w: %w%s", ErrAnswersDiffer, cause, text)
	}
	return fmt.Errorf("client: no verifiable answer to the query: %w%s", cause, text)
}

// said is an error's part about the replicas. The caller holds r.mu.
func (r *reading) said() string {
	var text strings.Builder
	for _, l := range r.links {
		l.mu.Lock()
		_, why := r.unfit(l)
		l.mu.Unlock()
		if why == "" {
			why = r.tally.Last(l.id).String()
		}
		fmt.Fprintf(&text, "; %s: %s", l.id, why)
	}
	return text.String()
}

// connection is what a link's newest one is good for.
type connection struct {
	number uint64      // from 1
	group  group.Group // as it says; zero if that is none
	aligns bool        // it has AlignedQuery frames
}

// next is the connection after this one, on which this Welcome came.
func (c connection) next(w *clientwire.Welcome) connection {
	g, _ := group.New(int(w.Sizes[0]), int(w.Sizes[1]))
	return connection{number: c.number + 1, group: g}
}
