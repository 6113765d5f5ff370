// Package longpoll implements the waiting query of prime query --after and of the proxy.
package longpoll

import (
	"context"
	"time"

	"github.com/primebft/prime/client"
)

// MaxWait is the longest wait for an ordinal. It is below the idle timeout of common load balancers.
const MaxWait = 20 * time.Second

// Wait returns the time for which a request with this timeout waits for an ordinal. Callers add it to the timeout, so
// that a slow query has as much time as without a wait.
func Wait(timeout time.Duration) time.Duration { return min(timeout, MaxWait) }

// Query returns an answer as soon as the cluster has executed an ordinal after the given one, or else the current
// answer when the wait has ended. That last query distinguishes an idle cluster from one that does not answer. It also
// gives the caller a valid ordinal after a reset or a forced reconfiguration, which reuse ordinals.
func Query(ctx context.Context, c *client.Client, after uint64, wait time.Duration,
	payload []byte) (client.Answer, error) {
	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	answer, err := c.QueryAfter(waiting, after, payload)
	if err != nil && waiting.Err() != nil && ctx.Err() == nil {
		return c.Query(ctx, payload)
	}
	return answer, err
}
