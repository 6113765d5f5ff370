package main

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/rpc/operator"
)

// Of several changes for one epoch, only the first that is ordered takes effect. The others can fail at any step, so
// the command asks which change has begun the next epoch, instead of interpreting the error.

// errOvertaken means that the change can no longer be committed.
var errOvertaken = errors.New("another change was committed first")

func (c *transition) overtaken() error {
	return fmt.Errorf("%w and started epoch %d; this change had no effect: create this change again", errOvertaken,
		c.Epoch+1)
}

// outcome is compare for an epoch that may not have ended yet. If a change has been committed, it first waits for the
// next epoch.
func (c *transition) outcome() (ours bool, lost error) {
	ended := 0
	for _, m := range survey(c.g.ctx, c.Replicas) {
		if m.err == nil && (m.state.Ending > 0 || m.state.Epoch > c.Epoch) {
			ended++
		}
	}
	if ended <= c.F {
		return false, nil
	}
	// After a timeout, compare finds nothing.
	_, _ = c.await(c.Replicas, c.F+1, decideTimeout, func(m member) bool { return m.state.Epoch > c.Epoch })
	return c.compare()
}

// compare asks which change has begun the next epoch. ours says that it has the same result as this one, and lost is
// errOvertaken if it has another. Both are zero if no f+1 replicas give the same answer.
func (c *transition) compare() (ours bool, lost error) {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return false, nil
	}
	want := &c.document.Change
	for _, cluster := range []*config.Cluster{&c.Cluster, &want.Next} {
		ctx, cancel := context.WithTimeout(c.g.ctx, askTimeout)
		d := operator.Following(ctx, operator.Replicas(cluster), cluster.F+1, key, c.Epoch)
		cancel()
		switch {
		case d == nil:
		// The configuration's digest covers neither addresses nor operators.
		case bytes.Equal(d.Change.Next.Encode(), want.Next.Encode()) &&
			bytes.Equal(d.Change.Operators.Encode(), want.Operators.Encode()):
			return true, nil
		default:
			return false, c.overtaken()
		}
	}
	return false, nil
}
