package choice

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

const (
	// commandDelay is the shortest wait of First. Its requests are rare, and cost more than the ones that All has timed.
	commandDelay = 600 * time.Millisecond
	// shortGrace replaces MaxDelay for a replica that has already kept the command waiting.
	shortGrace = 100 * time.Millisecond
)

// ErrNoReplica is the error of First without any replica to ask.
var ErrNoReplica = errors.New("no replica is available")

// memory is what one command has observed. Replicas are named, because their indexes change between epochs.
type memory struct {
	mu    sync.Mutex
	late  map[string]bool
	usual time.Duration // until enough replicas had answered, most recently
}

type memoryKey struct{}

// Remember returns a context whose calls of All and First share their observations, so that a command of several steps
// waits for a silent replica only once.
func Remember(ctx context.Context) context.Context {
	return context.WithValue(ctx, memoryKey{}, memoryOf(ctx))
}

func memoryOf(ctx context.Context) *memory {
	if m, ok := ctx.Value(memoryKey{}).(*memory); ok {
		return m
	}
	return &memory{late: map[string]bool{}}
}

// plan returns the order in which to ask replicas, and the time between two of them.
func (m *memory) plan(names []string) (order []int, delay time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, late := range []bool{false, true} {
		for i, name := range names {
			if m.late[name] == late {
				order = append(order, i)
			}
		}
	}
	return order, max(commandDelay, lateAfter(m.usual))
}

// grace returns how much longer to wait for some replicas, if enough others took the given time.
func (m *memory) grace(names []string, waiting []int, took time.Duration) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.usual = took
	if slices.ContainsFunc(waiting, func(i int) bool { return !m.late[names[i]] }) {
		return max(MaxDelay, took)
	}
	return max(shortGrace, took)
}

func (m *memory) note(name string, late bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.late[name] = late
}

// First returns the first successful answer, or the last error. It asks the next replica whenever one fails or is late,
// and keeps waiting for the late ones. ask must verify the answer, and return when its context ends.
func First[T any](ctx context.Context, names []string, ask func(context.Context, int) (T, error)) (T, error) {
	type outcome struct {
		answer T
		err    error
	}
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	order, delay := memoryOf(ctx).plan(names)
	outcomes, last := make(chan outcome, len(names)), outcome{err: ErrNoReplica}
	for left := len(names); left > 0 && last.err != nil; {
		var late <-chan time.Time
		if len(order) > 0 {
			i := order[0]
			order, late = order[1:], time.After(delay)
			asking.Go(func() {
				answer, err := ask(ctx, i)
				outcomes <- outcome{answer, err}
			})
		}
		select {
		case last = <-outcomes:
			left--
		case <-late:
		}
		if last.err != nil && ctx.Err() != nil {
			return last.answer, context.Cause(ctx)
		}
	}
	return last.answer, last.err
}

// All asks all replicas at once, and returns their answers by index. Once the answers so far are enough, the other
// replicas get a grace period, and then their context ends with a cause that says so. ask must return when it does.
func All[T any](ctx context.Context, names []string, enough func([]T) bool, ask func(context.Context, int) T) []T {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	answers, done, waiting := make([]T, len(names)), make(chan int), make([]int, len(names))
	for i := range names {
		waiting[i] = i
		go func() {
			answers[i] = ask(ctx, i)
			done <- i
		}()
	}
	var heard []T
	var sufficed time.Time
	for m, began := memoryOf(ctx), time.Now(); len(waiting) > 0; {
		if sufficed.IsZero() && enough(heard) {
			sufficed = time.Now()
		}
		var over <-chan time.Time
		if !sufficed.IsZero() && ctx.Err() == nil {
			over = time.After(m.grace(names, waiting, sufficed.Sub(began)) - time.Since(sufficed))
		}
		select {
		case i := <-done:
			m.note(names[i], ctx.Err() != nil)
			heard, waiting = append(heard, answers[i]), slices.DeleteFunc(waiting, func(w int) bool { return w == i })
		case <-over:
			cancel(fmt.Errorf("no response within %s", time.Since(began).Truncate(shortGrace)))
		}
	}
	return answers
}

// AtLeast returns the condition for All that count answers are good.
func AtLeast[T any](count int, good func(T) bool) func([]T) bool {
	return func(answers []T) bool {
		missing := count
		for _, a := range answers {
			if good(a) {
				missing--
			}
		}
		return missing <= 0
	}
}
