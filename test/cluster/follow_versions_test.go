package cluster

import (
	"bytes"
	"fmt"
	"io"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sim/vtime"
)

// versionedTape is a tape whose snapshots begin with the version. Restore forgets the version.
type versionedTape struct {
	tape
	oldest  int // the binary has dropped the versions before it
	version int
}

func (*versionedTape) NewestVersion() int { return 2 }

func (a *versionedTape) Version(version int, _ uint64) error {
	if version < a.oldest {
		return fmt.Errorf("version %d was dropped", version)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.version = version
	return nil
}

func (a *versionedTape) told() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.version
}

func (a *versionedTape) Snapshot() (app.Snapshot, error) {
	return app.Bytes(append([]byte{byte(a.told())}, a.state()...)), nil
}

func (a *versionedTape) Restore(from io.Reader) error {
	data, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	a.mu.Lock()
	a.version = 0
	a.mu.Unlock()
	return a.tape.Restore(bytes.NewReader(data[1:]))
}

func (a *versionedTape) damage() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.bytes[5] ^= 1
}

// TestFollowerComparesAcrossVersions checks that a follower which restores the checkpoint at a switch of the
// application version, or a later one, knows the version before a read, and still stops when its state diverges.
func TestFollowerComparesAcrossVersions(t *testing.T) {
	for _, start := range []string{"before", "at", "after"} {
		t.Run(start, func(t *testing.T) {
			vtime.Test(t, func(t *testing.T) { testFollowerComparesAcrossVersions(t, start) })
		})
	}
}

func testFollowerComparesAcrossVersions(t *testing.T, start string) {
	often(t)
	p, cfg := planForReader(t, 0, func(c *config.Cluster) {
		c.Limits.UpdateBytes, c.ApplicationVersion = tapedUpdate, 1
	})
	c := &taped{cfg: cfg}
	c.Replica = p.open(t, 1, &versionedTape{})
	c.submit(t)
	var early *follow.Follower
	if start == "before" { // its first comparison is at the switch, and differs
		wrong := &versionedTape{}
		early = openFollower(t, cfg, wrong)
		wrong.damage()
	}
	c.cfg.Cluster = p.change(t, cfg.Cluster, config.Edits{Settings: []string{"application_version=2"}})
	wait.Until(t, "the replica has switched", func() bool { return c.Status().Epoch == 2 })
	if early != nil {
		wantEnd(t, early, follow.ErrDiverged)
		return
	}
	checkpoint := func() uint64 { // the schedule begins again with the epoch
		first := c.submit(t)
		for c.Status().Checkpoints.Stable < first {
			c.submit(t)
		}
		return c.Status().Checkpoints.Stable
	}
	if start == "after" {
		checkpoint()
	}
	own, wrong := &versionedTape{oldest: 2}, &versionedTape{oldest: 2}
	right, diverged := openFollower(t, c.cfg, own), openFollower(t, c.cfg, wrong)
	if got := own.told(); got != 2 {
		t.Errorf("a read after Restore sees version %d, want 2", got)
	}
	wrong.damage()
	wantVerified(t, right, checkpoint())
	wantEnd(t, diverged, follow.ErrDiverged)
}
