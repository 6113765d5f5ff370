package cluster

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
)

// rememberingTape restores its version from the snapshot, as prime-etcd does.
type rememberingTape struct{ versionedTape }

func (a *rememberingTape) Restore(from io.Reader) error {
	data, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	if err := a.Version(int(data[0]), 0); err != nil {
		return err
	}
	return a.tape.Restore(bytes.NewReader(data[1:]))
}

// TestFollowerComparesAfterAForcedSwitch checks a follower that starts with a checkpoint which survivors wrote under
// the previous application version.
func TestFollowerComparesAfterAForcedSwitch(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, cfg := planForReader(t, 0, func(c *config.Cluster) {
			c.Limits.UpdateBytes, c.ApplicationVersion = tapedUpdate, 1
		})
		c := &taped{cfg: cfg}
		c.Replica = p.open(t, 1, &rememberingTape{})
		c.submit(t)
		from := p.seal(t, cfg.Cluster, 1)
		d := p.emergency(t, cfg.Cluster, from, from.Ordinal, config.Edits{Settings: []string{"application_version=2"}})
		if err := p.survive(t, cfg.Cluster, 1, d); err != nil {
			t.Fatal(err)
		}
		c.cfg.Cluster = d.Change.Next
		wait.Until(t, "the replica has switched", func() bool { return c.Status().Epoch == 2 })
		wrong := &rememberingTape{}
		f := openFollower(t, c.cfg, wrong)
		wrong.damage()
		for range 40 {
			c.submit(t)
		}
		wantEnd(t, f, follow.ErrDiverged)
	})
}

func TestForcedChangeCannotLowerVersion(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, cfg := planForReader(t, 0, func(c *config.Cluster) {
			c.Limits.UpdateBytes, c.ApplicationVersion = tapedUpdate, 1
		})
		c := &taped{cfg: cfg}
		c.Replica = p.open(t, 1, &rememberingTape{})
		c.submit(t)
		from := p.seal(t, cfg.Cluster, 1)
		change := p.emergency(t, cfg.Cluster, from, from.Ordinal, config.Edits{}).Change
		change.Next.ApplicationVersion = 0 // as an earlier release would sign it
		d := p.sign(t, change)
		_, err := askReplica(t, p.key, cfg.Cluster, 1, func(ctx context.Context, c *operator.Conn) ([32]byte, error) {
			return c.Offer(ctx, d)
		})
		if err == nil || !strings.Contains(err.Error(), "cannot be lowered") {
			t.Errorf("offer: %v", err)
		}
	})
}
