package membership

import (
	"maps"
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// How questions are asked.
const (
	// askSoon is how long a replica waits before it asks again, at first; each time it waits twice as long.
	askSoon = 20 * time.Millisecond
	// askLate is how long it waits at most, and leaveLate that of one whom others wait for.
	askLate   = 2 * time.Second
	leaveLate = 500 * time.Millisecond
	// AnswerTime is how long another replica may take to answer, and how long what it has said is taken for what it
	// would say now.
	AnswerTime = 5 * time.Second
	// reportSoon is how long it may take at first to say where it is. Whoever changes epochs just then lets callers
	// wait, and has to be asked anew.
	reportSoon = 200 * time.Millisecond
)

// asked is what is known of a question.
type asked struct {
	answer   *claim        // the last one that was no error; nil: there is none, or it is old
	err      error         // why the last answer was none
	at       clock.Instant // when the answer came
	open     bool          // it was asked, and there is no answer yet
	before   bool          // it was asked at least once
	outcomes int           // how often it was answered, or has failed
	patience time.Duration
	wanted   uint64 // the last turn in which a rule wanted to know it
}

// inquiry is what other replicas have said lately, and what they have to be asked.
type inquiry struct {
	now     clock.Instant
	turn    uint64 // counts the times that the rules were applied
	known   map[Question]*asked
	wanted  []Question    // in this turn, in the order of wanting
	again   clock.Instant // when questions are asked again
	wait    time.Duration // after that
	longest time.Duration
	maxAge  time.Duration // of an answer that still counts
}

// ask is what a replica has said lately; nil: nothing, or not yet. Then it is asked.
func (i *inquiry) ask(q Question) *claim {
	a := i.known[q]
	if a == nil {
		a = &asked{patience: AnswerTime}
		if q.Topic == AskReport {
			a.patience = reportSoon
		}
		i.known[q] = a
	}
	if a.wanted != i.turn {
		a.wanted = i.turn
		i.wanted = append(i.wanted, q)
	}
	if i.now.Sub(a.at) > i.maxAge {
		a.answer = nil // it may be large
	}
	return a.answer
}

// report is where another replica says that it is; nil: it says nothing.
func (i *inquiry) report(p Peer) *Report {
	if a := i.ask(Question{Topic: AskReport, To: p}); a != nil {
		return a.Report
	}
	return nil
}

// refusal is why the last answer to a question was none; nil: it was one, or there is none yet.
func (i *inquiry) refusal(q Question) error {
	if a := i.known[q]; a != nil {
		return a.err
	}
	return nil
}

// awaits reports whether a question on a topic, wanted in this turn, has been neither answered nor timed out yet.
func (i *inquiry) awaits(topic Topic) bool {
	return slices.ContainsFunc(i.wanted, func(q Question) bool { return q.Topic == topic && i.known[q].outcomes == 0 })
}

// begin begins to apply the rules.
func (i *inquiry) begin(now clock.Instant) {
	i.now, i.wanted = now, i.wanted[:0]
	i.turn++
}

// hurry has everything asked again at once, because something has changed.
func (i *inquiry) hurry() { i.again, i.wait = i.now, askSoon }

// due are the questions that have to be asked now. What no rule wants to know any more is forgotten.
func (i *inquiry) due() (all []Request) {
	again := i.now >= i.again
	for _, q := range i.wanted {
		a := i.known[q]
		if a.open || a.before && !again {
			continue
		}
		a.open, a.before = true, true
		all = append(all, Request{Question: q, Patience: a.patience})
	}
	if again {
		i.again, i.wait = i.now.Add(i.wait), min(2*i.wait, i.longest)
	}
	maps.DeleteFunc(i.known, func(_ Question, a *asked) bool { return a.wanted != i.turn && !a.open })
	return all
}

// wake is when questions have to be asked again; clock.Never if there are none.
func (i *inquiry) wake() clock.Instant {
	if len(i.wanted) == 0 {
		return clock.Never
	}
	return i.again
}

// answered notes what became of a question.
func (i *inquiry) answered(now clock.Instant, q Question, got Answer) {
	a := i.known[q]
	if a == nil || !a.open {
		return
	}
	a.open, a.err = false, got.Err
	a.outcomes++
	if got.Err != nil {
		a.patience = min(2*a.patience, AnswerTime)
		return
	}
	a.answer, a.at = newClaim(q, got), now
}

// dropDocuments frees the documents in the current answer to a question, and keeps their summary.
func (i *inquiry) dropDocuments(q Question) {
	a := i.known[q]
	a.answer = a.answer.withoutDocuments()
}
