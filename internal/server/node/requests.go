package node

import (
	"context"
	"sync/atomic"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/server/mailbox"
	"github.com/primebft/prime/internal/sys/chans"
)

// Other goroutines reach the loop in three ways: they post an input for the host, send a request that inspects it, or
// read a value that the loop has published.

// input steps the host. The loop runs inputs in phases joining and running, and flushes afterwards.
type input = func(*host.Host, clock.Instant)

// inputQueue is all that a part knows of the loop. Its methods never block.
type inputQueue struct {
	queue          *mailbox.Mailbox[input]
	progress       chan struct{}
	awaitsProgress atomic.Bool // saves a wakeup for each batch in normal operation
}

func newInputQueue() *inputQueue {
	return &inputQueue{queue: mailbox.New[input](), progress: make(chan struct{}, 1)}
}

func (q *inputQueue) post(in input) { q.queue.Put(1, in) }

func (q *inputQueue) requestTransfer() {
	q.post(func(h *host.Host, now clock.Instant) { h.Step(now, core.Input{Transfer: true}) })
}

// notifyProgress wakes the loop if it waits for a part to catch up.
func (q *inputQueue) notifyProgress() {
	if q.awaitsProgress.Load() {
		chans.Wake(q.progress)
	}
}

// published is written only by the loop, and read by any goroutine.
type published struct {
	readIndex atomic.Uint64 // plus one; 0 if the replica must not answer barriers
	ending    atomic.Pointer[host.Ending]
	over      atomic.Bool
	votes     atomic.Pointer[CheckpointVotes] // nil while checkpoints become stable
	replay    atomic.Pointer[Start]           // nil until a replay has completed
	replayed  atomic.Uint64                   // see Node.Replayed
	report    atomic.Pointer[report]          // current only in phases replaying and stopped
}

// report is a consistent view of the core and the start sequence. It is immutable once it has left the loop.
type report struct {
	core.Status
	position  host.Position
	phase     phase // for a stopped node, the phase in which it stopped
	percent   int   // of the replay
	uncertain bool  // see Node.Uncertain
	certainty *host.Certainty
}

func (l *loop) makeReport() *report {
	r := &report{Status: l.host.Core().Status(), phase: l.state.phase(), certainty: l.start.certainty}
	r.CatchUp, r.position = r.CatchUp.Since(l.start.catchUp), l.host.Position(&r.Status)
	r.uncertain = l.start.check == membership.FullCheck && r.certainty == nil
	return r
}

// fetchReport returns a report to another goroutine. It waits neither for the disk nor for the application.
func (l *loop) fetchReport() *report {
	answer := make(chan *report, 1)
	if l.state.phase() != replaying && l.call(context.Background(), func(l *loop) { answer <- l.makeReport() }) {
		select {
		case r := <-answer:
			return r
		case <-l.state.stopped: // the request may have panicked
		}
	}
	return l.published.report.Load()
}

// call sends a request from another goroutine, and reports whether the loop has taken it. A request may run in the
// middle of a flush (see offload), so it must not step the host.
func (l *loop) call(ctx context.Context, request func(*loop)) bool {
	select {
	case l.requests <- request:
		return true
	case <-l.state.stopped:
	case <-ctx.Done():
	}
	return false
}

// await serves requests until ready has a token. It returns false if the node must stop.
func (l *loop) await(ready <-chan struct{}) bool { return l.serveRequests(ready, l.state.ctx.Done()) }

// offload runs blocking work on another goroutine, and serves requests until that returns. It waits even if the node
// must stop, so that no write outlives Node.Wait.
func (l *loop) offload(work func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		work()
	}()
	l.serveRequests(done, nil)
}

func (l *loop) serveRequests(ready, stop <-chan struct{}) bool {
	for {
		select {
		case request := <-l.requests:
			request(l)
		case <-ready:
			return true
		case <-stop:
			return false
		}
	}
}

// addDrain is the request of Node.Drain.
func (l *loop) addDrain(drained chan<- struct{}) {
	if l.drains = append(l.drains, drained); l.state.restoring() { // no round may ever follow
		l.answerDrains()
	}
}

// answerDrains ends the calls of Node.Drain if every accepted update has its result. It tests the stages in the order
// in which an update passes them, and so misses none.
func (l *loop) answerDrains() {
	if len(l.drains) == 0 {
		return
	}
	if queued, _ := l.intake.queue.Load(); queued > 0 || l.hasOwnMessages() {
		return
	}
	s := l.host.Core().Status()
	own := s.Lanes[l.self().Index()]
	unfinished := s.Pending > 0 || own.Executed < own.Held || !l.app.records.Answered(s.Executed)
	if unfinished && !l.onlyRequestsRemain() {
		return
	}
	for _, drained := range l.drains {
		close(drained)
	}
	l.drains = nil
}
