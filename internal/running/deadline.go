package running

import (
	"context"
	"fmt"
	"time"
)

// exitMargin is how long after timing.drain the process exits in any case. It exceeds the deadline of Replica.Close,
// and covers calls outside the replica: loading the configuration, and opening or closing the application.
const exitMargin = 15 * time.Second

// withDeadline returns the result of serve, or abandons it if it is still running long after ctx has ended.
func (c *runner) withDeadline(ctx context.Context, serve func() error) error {
	done := make(chan error, 1)
	go func() { done <- serve() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	limit := time.Duration(c.drain.Load()) + exitMargin
	select {
	case err := <-done:
		return err
	case <-time.After(limit):
		return fmt.Errorf("shutdown did not finish within %s: the disk or the application does not respond; check the "+
			"disk of %s before restarting the replica", limit, c.Dir)
	}
}
