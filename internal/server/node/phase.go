package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"

	"github.com/primebft/prime/storage"
	"github.com/primebft/prime/storage/file"
)

// phase is the state of a node. It only increases, and a start skips the phases that it does not need:
//
//	replaying → asking → entering → joining → running → stopped
//
// Invariants:
//
//   - The host is not flushed before the start is recorded in phase entering. Until then the replica signs nothing and
//     logs no input, so a replica that has lost state cannot contradict its earlier votes.
//   - The core receives messages, updates and timer events only in phase running. Otherwise replicas that lack the
//     state of their epoch could begin an order of their own.
type phase int32

const (
	replaying phase = iota // rebuilds the core from the write-ahead log
	asking                 // waits for its peers to confirm that it has lost no state; a silent replica stays here
	entering               // records the start, and loads the epoch's initial state from its own disk
	joining                // fetches that state from its peers
	running                // takes part in the protocol
	stopped                // the core takes no more input
)

// intent is what the owner has asked of the node. It only increases.
type intent int32

const (
	serving  intent = iota
	draining        // see Node.Drain
	leaving         // see Node.Leave
	closing         // see Node.Stop
)

// runState is the phase of a node, and the reason why it stops. It is safe for concurrent use, and never blocks.
type runState struct {
	log     *slog.Logger
	current atomic.Int32  // a phase; written only by transition
	stopped chan struct{} // closed in phase stopped

	ctx     context.Context // ends when the goroutines must stop
	cancel  context.CancelFunc
	intent  atomic.Int32
	failure atomic.Pointer[failure] // the first one; stored before ctx ends
}

// failure is a fatal error, with its summary for Node.State.
type failure struct {
	err     error
	summary string
}

func newRunState(ctx context.Context, log *slog.Logger) *runState {
	s := &runState{log: log, stopped: make(chan struct{})}
	s.ctx, s.cancel = context.WithCancel(ctx)
	return s
}

func (s *runState) phase() phase { return phase(s.current.Load()) }

// transition is the only function that changes the phase. After Open, only the loop calls it.
func (s *runState) transition(to phase) {
	from := s.phase()
	if to < from || from < entering && (to == joining || to == running) {
		panic(fmt.Sprintf("invalid transition from phase %d to phase %d", from, to))
	}
	s.current.Store(int32(to))
	if to == stopped {
		s.cancel()
		close(s.stopped)
	}
}

// restoring reports whether the node is in a phase of its start that can take long. Messages from peers are dropped
// then, because they would be stale afterwards. In phase entering they are queued, which keeps an epoch change short.
func (s *runState) restoring() bool {
	p := s.phase()
	return p < running && p != entering
}

func (s *runState) stopping() bool { return s.ctx.Err() != nil }

func (s *runState) raiseIntent(to intent) {
	for from := s.intent.Load(); from < int32(to) && !s.intent.CompareAndSwap(from, int32(to)); {
		from = s.intent.Load()
	}
	if to >= leaving {
		s.cancel()
	}
}

// fail stops the node; to its peers, the replica has crashed. Only the first failure is kept, and logged if it has a
// message.
func (s *runState) fail(f failure, message string, args ...any) {
	if !s.failure.CompareAndSwap(nil, &f) {
		return
	}
	if message != "" {
		s.log.Error(message, args...)
	}
	s.cancel()
}

// crash returns the failure of a replica that has detected a bug.
func crash(what string) failure { return failure{fmt.Errorf("%w: %s", ErrCrashed, what), what} }

// failStorage stops the node after an I/O error. A failed sync cannot be retried, because the kernel may have dropped
// the data; the next start reads what the disk really has.
func (s *runState) failStorage(cause error) {
	remedy := "Fix the cause and restart the replica; it resumes if the write-ahead log is intact"
	switch {
	case errors.Is(cause, storage.ErrFull):
		remedy = "Free up disk space, or raise storage.max_bytes in node.toml, then restart the replica"
	case errors.Is(cause, file.ErrGone):
		remedy = "If the data directory was only moved, move it back. Otherwise restore its configuration and " +
			"replica.key. Then restart the replica"
	}
	err := fmt.Errorf("%w: %w", ErrStorage, cause)
	s.fail(failure{err, err.Error()}, "the write-ahead log cannot be used, so this replica is stopping rather than lose "+
		"track of what it signs. "+remedy, "error", cause)
}

// failApplication stops the node because its application broke its contract, or its database failed.
func (s *runState) failApplication(cause error) {
	f := crash(firstLine(cause.Error()))
	f.err = fmt.Errorf("%w: %w", ErrCrashed, cause) // with the stack of a panic, or the program's own error
	s.fail(f, "")                                   // the deliverer has logged it
}

func firstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return line
}
