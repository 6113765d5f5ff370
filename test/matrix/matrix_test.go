package matrix

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/primebft/prime/internal/engine/host"
)

// TestMatrix takes every replica of every layout through every operation. Each operation works, or is refused with the
// reason in limits. After each step all streams and results are compared, and at both ends the checkpoints.
func TestMatrix(t *testing.T) {
	for name, l := range layouts {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, l...)
			c.submitReserved()
			c.checkCheckpoints()
			for _, r := range c.replicas {
				if r.limit(restart) == nil && !r.has(ephemeral) { // see tryRotateKey
					c.kill(r)
					c.start(r)
					c.check()
				}
			}
			c.reconfigure("limits.sessions=20000")
			for _, r := range c.replicas {
				if r.limit(rotate) == nil {
					c.rotateKey(r)
				}
			}
			c.submitReserved()
			c.checkCheckpoints()
			for _, r := range c.replicas {
				if r.limit(rotate) != nil {
					c.refuseKeyRotation(r)
				}
			}
		})
	}
}

// refused checks that an operation of a replica failed for the reason in limits.
func (c *testCluster) refused(r *replica, op operation, err error) {
	c.t.Helper()
	if reason := r.limit(op).reason; err == nil || !strings.Contains(err.Error(), reason) {
		c.t.Fatalf("%s of %v: want a refusal with %q, got: %v", op, r, reason, err)
	}
}

// submitReserved submits the payloads that replicas use to end an epoch: one in the form of a reconfiguration
// certificate, and the filler. Whether they are executed depends on the epoch, and must not depend on the replica.
func (c *testCluster) submitReserved() {
	c.t.Helper()
	for _, r := range c.origins() {
		for _, payload := range []string{"prime-change-decision-v1" + string(make([]byte, 46)), host.Filler} {
			ctx := within(c.t)
			if _, err := c.submit(ctx, r, payload); ctx.Err() != nil {
				c.t.Fatalf("%v neither executes nor refuses %q: %v", r, payload, err)
			}
		}
	}
	c.check()
}

// reconfigure changes a setting of the cluster under load, without the replicas that do not vote. First it checks their
// refusals: prime change reports unreachable replicas before it asks the others for their votes.
func (c *testCluster) reconfigure(setting string) {
	c.t.Helper()
	args := []string{setting}
	for _, port := range []value{noPort, withPort} {
		refusing := slices.DeleteFunc(c.running(), func(r *replica) bool { return r.port != port || r.limit(vote) == nil })
		if len(refusing) == 0 {
			continue
		}
		err := c.Change(c.Dir, args...).Check()
		for _, r := range refusing {
			c.refused(r, vote, err)
			name := fmt.Sprint("r", r.id)
			if _, message, _ := strings.Cut(err.Error(), "prime: "); !strings.Contains(message, name) {
				c.t.Fatalf("the error does not name %v: %v", r, err)
			}
			args = append(args, "--absent", name)
		}
	}
	if !c.layout().canReconfigure() {
		c.check()
		return
	}
	stop := c.load()
	defer stop()
	c.Change(c.Dir, args...).Must()
	stop()
	c.nextEpoch()
}

// load submits a bounded number of updates through every origin, until stop is called. An update may fail while
// an epoch ends, but every acknowledged one must be in the stream.
func (c *testCluster) load() (stop func()) {
	const most = 500
	ctx, cancel := context.WithCancel(c.t.Context())
	var clients sync.WaitGroup
	for _, r := range c.origins() {
		clients.Go(func() {
			for i := 0; i < most && ctx.Err() == nil; i++ {
				_, _ = c.submit(ctx, r, c.seen.payload())
			}
		})
	}
	return func() {
		cancel()
		clients.Wait()
	}
}

// nextEpoch checks that all running replicas continue in the next epoch. A replica that cannot follow must stop with
// its reason, and continue when it is restarted.
func (c *testCluster) nextEpoch() {
	c.t.Helper()
	c.epoch++
	for _, r := range c.running() {
		if r.limit(follow) != nil {
			c.refused(r, follow, c.awaitExit(r))
			c.start(r)
		}
	}
	c.check()
}

// awaitExit waits until a replica exits by itself, and returns its last line.
func (c *testCluster) awaitExit(r *replica) error {
	c.t.Helper()
	select {
	case <-r.process.Ended():
	case <-within(c.t).Done():
		c.t.Fatalf("%v does not exit", r)
	}
	return r.exited()
}

// tryRotateKey kills a replica, runs prime recover, and starts the replica. An ephemeral one rotates its key at every
// restart, but only once in ten minutes, so those with even IDs are only restarted.
func (c *testCluster) tryRotateKey(r *replica) error {
	c.t.Helper()
	c.kill(r)
	if r.has(ephemeral) && r.id%2 == 0 {
		return c.tryStart(r)
	}
	if err := c.Run("recover", "--dir", r.dir).Check(); err != nil {
		return err
	}
	return c.tryStart(r)
}

// rotateKey gives a replica a new session key, with which the next epoch begins.
func (c *testCluster) rotateKey(r *replica) {
	c.t.Helper()
	before := c.currentConfig().Replicas[r.id-1].PublicKey
	must(c.t, c.tryRotateKey(r))
	c.nextEpoch()
	if c.currentConfig().Replicas[r.id-1].PublicKey.Equal(before) {
		c.t.Fatalf("%v has its old key in epoch %d", r, c.epoch)
	}
}

// refuseKeyRotation checks the refusals that leave a replica down. Then it applies their remedies, if a quorum of the
// others can certify a new key.
func (c *testCluster) refuseKeyRotation(r *replica) {
	c.t.Helper()
	if r.limit(restart) != nil {
		c.kill(r)
		c.refused(r, restart, c.tryStart(r))
	}
	c.refused(r, rotate, c.tryRotateKey(r))
	for l := r.limit(rotate); l != nil; l = r.limit(rotate) {
		l.fix(&r.setup)
	}
	voters := slices.DeleteFunc(c.running(), func(voter *replica) bool { return !voter.certifies(r.setup) })
	if len(voters) < c.layout().quorum() {
		return
	}
	c.start(r)
	c.nextEpoch()
}
