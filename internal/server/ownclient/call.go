package ownclient

import (
	"context"
	"sync"

	"github.com/primebft/prime/internal/sys/keybind"
)

// Do is Submit that waits for the outcome. ctx alone bounds the wait.
func (c *Client) Do(ctx context.Context, q Request) (Result, error) {
	if err := keybind.Check(ctx, c.id, q.Number); err != nil {
		return Result{}, err
	}
	k := calls.Get().(*call)
	c.Submit(ctx, q, k.done)
	result, err := k.wait()
	calls.Put(k)
	return result, err
}

// call passes an outcome to Do. It can be reused because Submit calls done exactly once.
type call struct {
	done func(Result, error) // end, as a value that is allocated once

	mu     sync.Mutex
	signal sync.Cond // unlike a channel, it can be reused in another synctest bubble
	ended  bool
	result Result
	err    error
}

var calls = sync.Pool{New: func() any {
	k := new(call)
	k.done, k.signal.L = k.end, &k.mu
	return k
}}

func (k *call) end(result Result, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.result, k.err, k.ended = result, err, true
	k.signal.Signal()
}

// wait returns the outcome, and resets the call.
func (k *call) wait() (Result, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for !k.ended {
		k.signal.Wait()
	}
	result, err := k.result, k.err
	k.result, k.err, k.ended = Result{}, nil, false
	return result, err
}
