package rejuvenate

import (
	"cmp"
	"time"

	"github.com/primebft/prime/internal/ops/survey"
)

// leastTimeout is the shortest timeout of a status request.
const leastTimeout = 500 * time.Millisecond

// Timeout adapts the timeout of status requests to the network. A replica blocks requests while it changes epochs, so a
// retry is faster than a long wait. The zero value allows survey.Timeout.
type Timeout struct{ next time.Duration }

// Look calls look with the current timeout. The next one is twice the duration of a check that found all replicas
// healthy, and otherwise doubles.
func (t *Timeout) Look(look func(timeout time.Duration) (Cluster, error)) (Cluster, error) {
	needed, began := cmp.Or(t.next, survey.Timeout), time.Now()
	c, err := look(needed)
	if err == nil && c.Trouble() == "" {
		needed = time.Since(began).Round(50 * time.Millisecond)
	}
	t.next = min(max(leastTimeout, 2*needed), survey.Timeout)
	return c, err
}
