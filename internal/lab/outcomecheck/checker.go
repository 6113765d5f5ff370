// Package outcomecheck compares every result and error that callers received with the final stream. It takes the
// meaning of an error from [api.OutcomeOf], as programs do.
//
// Keys and payloads may repeat, so an execution does not identify its update. [Checker.Check] looks for a one-to-one
// assignment of executions to updates in which:
//   - every execution has an update with its key and payload, which was submitted before it;
//   - every update that was reported as executed has an execution, with the reported position and result;
//   - no update that was reported as not executed has one;
//   - an update whose number was reported is executed only under that number.
//
// A [Replayer] makes a false "not executed" visible, because it introduces refused updates later.
package outcomecheck

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/app"
)

// The verdicts of an update, which are what its caller was told.
const (
	Executed = api.Executed
	Never    = api.NotExecuted
	Unknown  = api.Unknown
)

// method is the call that has returned an outcome.
type method string

const (
	submit method = "Submit"
	resume method = "Resume"
)

// Checker collects the executions and outcomes of one cluster. It is safe for concurrent use.
type Checker struct {
	mu         sync.Mutex
	updates    []*Update
	executions []*execution
	positions  map[position]*execution
	rollbacks  []position // the first epoch after each, and the last ordinal that it keeps
	violations []error
}

type position struct {
	epoch   uint32
	ordinal uint64
	index   uint32
}

// identity is the content of a signed update.
type identity struct {
	client  [32]byte
	seq     uint64
	payload string
}

type execution struct {
	position
	identity
	result    []byte
	submitted int // updates that callers had submitted by then
}

func (e *execution) String() string {
	return fmt.Sprintf("%.24q (key %x, number %d) at %d.%d of epoch %d", e.payload, e.client[:4], e.seq, e.ordinal,
		e.index, e.epoch)
}

// New returns a checker for a new cluster.
func New() *Checker { return &Checker{positions: map[position]*execution{}} }

// Execute records that an application has executed an update. Every copy of the application may call it.
func (c *Checker) Execute(r app.Record, result []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := &execution{position{r.Epoch, r.Ordinal, r.Index}, identity{r.Client, r.Seq, string(r.Payload)},
		result, len(c.updates)}
	if first := c.positions[e.position]; first == nil {
		e.result = bytes.Clone(result)
		c.positions[e.position], c.executions = e, append(c.executions, e)
	} else if first.identity != e.identity || !bytes.Equal(first.result, result) {
		c.violate("applications differ: %v with the result %.64x, and %v with %.64x", first, first.result, e, result)
	}
}

// Rollback records that an epoch continues after an ordinal. Outcomes from the discarded ordinals were true when they
// were reported, and their updates may be executed once more.
func (c *Checker) Rollback(epoch uint32, ordinal uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rollbacks = append(c.rollbacks, position{epoch: epoch, ordinal: ordinal})
}

func (c *Checker) violate(format string, args ...any) {
	c.violations = append(c.violations, fmt.Errorf("false outcome: "+format, args...))
}

// report records the outcome of a call.
func (c *Checker) report(u *Update, m method, r api.Result, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	verdict, seq := api.OutcomeOf(err, m == resume), r.Seq
	if unknown, ok := errors.AsType[*api.OutcomeUnknownError](err); ok {
		seq = unknown.Seq
	}
	shown := r
	shown.Value = r.Value[:min(len(r.Value), 64)]
	u.Err, u.history = err, u.history+fmt.Sprintf("; %s: %+v, error %v", m, shown, err)
	switch e := c.positions[position{r.Epoch, r.Ordinal, r.Index}]; {
	case verdict == Unknown && seq == 0 && u.seq == 0:
		c.violate("an unknown outcome lacks the number to resume: %v", u)
	case seq != 0 && u.seq != 0 && seq != u.seq:
		c.violate("the number has changed: %v", u)
	case verdict != Unknown && u.Verdict != Unknown && verdict != u.Verdict:
		c.violate("two outcomes contradict each other: %v", u)
	case err != nil:
	case e == nil:
		c.violate("an update was acknowledged, but not executed: %v", u)
	case !u.explains(e) || e.seq != seq || !bytes.Equal(e.result, r.Value):
		c.violate("a caller has the result of another update: %v; the stream has %v, with %.64x", u, e, e.result)
	}
	if u.seq == 0 {
		u.seq = seq
	}
	if u.Verdict == Unknown {
		u.Verdict = verdict
	}
}

// Check returns the false outcomes. Call it when all calls have returned, and an application has the whole stream.
func (c *Checker) Check() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	executions, candidates := c.distinct(), map[*Update][]*execution{}
	byPayload, authors := map[string][]*Update{}, map[*execution][]*Update{}
	for _, u := range c.updates {
		byPayload[u.payload] = append(byPayload[u.payload], u)
	}
	for _, e := range executions {
		for _, u := range byPayload[e.payload] {
			if u.Verdict != Never && u.explains(e) {
				candidates[u], authors[e] = append(candidates[u], e), append(authors[e], u)
			}
		}
	}
	// If each side can be covered, one assignment covers both (the Mendelsohn-Dulmage theorem).
	acknowledged := slices.DeleteFunc(slices.Clone(c.updates), func(u *Update) bool { return u.Verdict != Executed })
	for _, u := range unmatched(acknowledged, candidates) {
		c.violate("an update was reported as executed, but has no execution of its own: %v", u)
	}
	for _, e := range unmatched(executions, authors) {
		refused := slices.DeleteFunc(slices.Clone(byPayload[e.payload]), func(u *Update) bool {
			return u.Verdict != Never || !u.explains(e)
		})
		c.violate("%v was executed twice, or was reported as not executed: %v", e, refused[max(0, len(refused)-3):])
	}
	return errors.Join(c.violations[:min(len(c.violations), 10)]...)
}

// distinct returns the executions without the repetitions that a rollback allows.
func (c *Checker) distinct() (list []*execution) {
	last := map[identity]*execution{}
	for _, e := range c.executions {
		earlier := last[e.identity]
		if earlier == nil {
			list = append(list, e)
		} else if !slices.ContainsFunc(c.rollbacks, func(r position) bool {
			return earlier.epoch < r.epoch && r.epoch <= e.epoch && earlier.ordinal > r.ordinal
		}) {
			c.violate("an update was executed twice: %v and %v", earlier, e)
		}
		last[e.identity] = e
	}
	return list
}

// unmatched returns the vertices that a maximum bipartite matching leaves out.
func unmatched[A, B comparable](vertices []A, edges map[A][]B) (left []A) {
	partners := map[B]A{}
	var augment func(A, map[B]bool) bool
	augment = func(a A, visited map[B]bool) bool {
		for _, b := range edges[a] {
			if visited[b] {
				continue
			}
			visited[b] = true
			if other, taken := partners[b]; !taken || augment(other, visited) {
				partners[b] = a
				return true
			}
		}
		return false
	}
	for _, a := range vertices {
		if !augment(a, map[B]bool{}) {
			left = append(left, a)
		}
	}
	return left
}

// String counts the updates by their verdicts.
func (c *Checker) String() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	counts := map[api.Outcome]int{}
	for _, u := range c.updates {
		counts[u.Verdict]++
	}
	return fmt.Sprintf("%d executions; callers were told: %d executed, %d not executed, %d unknown", len(c.executions),
		counts[Executed], counts[Never], counts[Unknown])
}
