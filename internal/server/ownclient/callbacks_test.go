package ownclient

import (
	"errors"
	"testing"

	"github.com/primebft/prime/internal/server/node"
)

// A callback that submits without end is refused at the limit, because it cannot wait for itself.
func TestCallbackLimit(t *testing.T) {
	var q callbacks
	defer q.close()
	admitted, refusal := 0, make(chan error)
	q.add(callback{done: func(Result, error) {
		q.backlog.Add(maxCallbacks - 10)
		defer q.backlog.Add(10 - maxCallbacks)
		for ; q.admit(t.Context()) == nil && admitted < 100; admitted++ {
			q.add(callback{done: func(Result, error) {}})
		}
		refusal <- q.admit(t.Context())
	}})
	if err := <-refusal; !errors.Is(err, node.ErrOverloaded) || admitted != 9 {
		t.Errorf("after %d calls: %v; want ErrOverloaded after 9", admitted, err)
	}
}
