package matrix

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
)

// stateLoss is in the error of a replica that refuses to run because of its data directory.
const stateLoss = "replica may have lost state"

// loseDisk kills a replica, and leaves in its directory only the files that an operator restores from a copy.
func (c *testCluster) loseDisk(r *replica) {
	c.t.Helper()
	c.kill(r)
	c.killApplication(r)
	files, err := os.ReadDir(r.dir)
	must(c.t, err)
	for _, f := range files {
		if filepath.Ext(f.Name()) != ".toml" && f.Name() != config.KeyFile || f.Name() == config.StartedFile {
			must(c.t, os.RemoveAll(filepath.Join(r.dir, f.Name())))
		}
	}
}

// refuseBlank starts a replica that has lost its disk. It must exit, and name the option that prevents its recovery.
func (c *testCluster) refuseBlank(r *replica, option string) {
	c.t.Helper()
	err := c.tryStart(r)
	if err == nil {
		c.t.Fatalf("a blank replica takes part in epoch %d: %v", c.status(r).Epoch, r)
	}
	if !strings.Contains(err.Error(), stateLoss) || !strings.Contains(err.Error(), option) {
		c.t.Fatalf("%v: want a refusal with %q and %q, got: %v", r, stateLoss, option, err)
	}
}

// TestLostDisks: replicas that have lost their disks never sign again in the same epoch, even if they cannot get new
// keys. Otherwise a quorum of them would restart epoch 1, and acknowledge other updates at the same ordinals.
func TestLostDisks(t *testing.T) {
	for name, s := range map[string]setup{
		"own":                  {durable, own, embedded, withPort},
		"own without port":     {durable, own, embeddedPlain, noPort},
		"overlay without port": {durable, overlayOnly, socket, noPort},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, s, s, s, s)
			c.check()
			option := map[value]string{withPort: "WithTransport", noPort: "WithoutClients"}[s.port]
			c.loseDisk(c.replicas[0])
			c.refuseBlank(c.replicas[0], option)
			c.check()

			c.kill(c.replicas...)
			blank := c.replicas[:3]
			for _, r := range blank {
				c.loseDisk(r)
			}
			if s.port == noPort {
				for _, r := range blank {
					c.refuseBlank(r, option)
				}
				return
			}
			c.awaitWitnesses(blank)
		})
	}
}

// awaitWitnesses starts a quorum of blank replicas that can ask each other. Once connected, they must keep waiting for
// replicas that remember the epoch.
func (c *testCluster) awaitWitnesses(blank []*replica) {
	c.t.Helper()
	for _, r := range blank {
		c.spawn(r)
	}
	for _, r := range blank {
		wait.Within(c.t, patience, func() error {
			_, err := c.tryStatus(r)
			return err
		})
		wait.Within(c.t, patience, func() error {
			s := c.status(r)
			if s.State == "running" {
				c.t.Fatalf("a blank replica takes part in epoch %d: %v", s.Epoch, r)
			}
			if s.Connected < len(blank) || !strings.HasPrefix(s.State, "starting: ") {
				return fmt.Errorf("%v is %q and connected to %d replicas", r, s.State, s.Connected)
			}
			return nil
		})
	}
}

// addSnapshots kills a replica and its application, and gives the application snapshots for the next start. since is
// the application version that the new program declares for them; 0 declares none.
func (c *testCluster) addSnapshots(r *replica, since int) {
	c.t.Helper()
	c.kill(r)
	c.killApplication(r)
	r.application, r.snapshotsSince = map[bool]value{false: embedded, true: socket}[r.usesSocket()], since
}

// TestApplicationGainsSnapshots: the checkpoint that begins an epoch holds the record history if the application has no
// snapshots. A later program with snapshots never gets that history in Restore. It is refused unless it declares the
// application version that adds them, and otherwise works through a rolling restart and the change of version.
func TestApplicationGainsSnapshots(t *testing.T) {
	t.Parallel()
	inProcess, atSocket := setup{durable, direct, embeddedPlain, withPort}, setup{durable, direct, socketPlain, withPort}
	c := newCluster(t, inProcess, atSocket, inProcess, atSocket)
	c.check()
	c.reconfigure("limits.sessions=20000")
	for i, r := range c.replicas {
		if i < 2 {
			c.addSnapshots(r, 0)
			c.refuseUndeclaredSnapshots(r)
		}
		c.addSnapshots(r, 1)
		c.start(r)
		c.check()
	}
	c.reconfigure("application_version=1")
	restart := func(replicas ...*replica) {
		for _, r := range replicas {
			c.addSnapshots(r, 1)
			c.start(r)
			c.check()
		}
	}
	restart(c.replicas[:2]...) // from the checkpoint with the history
	c.checkCheckpoints()
	restart(c.replicas[2:]...) // from a snapshot
	if slices.ContainsFunc(c.replicas, func(r *replica) bool { return c.status(r).Application.Way != "engine" }) {
		t.Error("a replica does not use the application's snapshots")
	}
}

// refuseUndeclaredSnapshots starts a replica whose application has gained snapshots without declaring that. The replica
// must refuse to start, or refuse the application at its socket.
func (c *testCluster) refuseUndeclaredSnapshots(r *replica) {
	c.t.Helper()
	const remedy = "SnapshotsSince"
	var refusal string
	if r.usesSocket() {
		c.spawn(r)
		wait.Within(c.t, patience, func() error {
			if r.app.Running() {
				return fmt.Errorf("the application of %v is not refused", r)
			}
			return nil
		})
		refusal = r.app.Output()
	} else if err := c.tryStart(r); err != nil {
		refusal = err.Error()
	} else {
		c.check()
	}
	if !strings.Contains(refusal, remedy) {
		c.t.Fatalf("%v: want a refusal with %q, got %q", r, remedy, refusal)
	}
}

// TestOverlayNodesMissKeyRotations: the nodes of an overlay network are down during a reconfiguration and three key
// rotations, so they know the key of only one replica. They still find the running epoch, and admit the replicas.
func TestOverlayNodesMissKeyRotations(t *testing.T) {
	t.Parallel()
	s := setup{durable, overlay, embedded, withPort}
	c := newCluster(t, s, s, s, s)
	for _, node := range c.nodes {
		node.Kill()
	}
	c.reconfigure("limits.sessions=20000")
	for _, r := range c.replicas[:3] {
		c.rotateKey(r)
	}
	c.startNodes()
	for _, r := range c.replicas[:2] { // no quorum is left without the overlay network
		c.kill(r)
		r.transport = overlayOnly
		c.start(r)
	}
	c.check()
}

// TestOverlayIsTriedBeforeTheVote: the next epoch reads the topology again, so a change is refused while it is missing.
func TestOverlayIsTriedBeforeTheVote(t *testing.T) {
	t.Parallel()
	s := setup{durable, overlay, embedded, withPort}
	c := newCluster(t, s, s, s, s)
	file, setting := filepath.Join(c.Dir, "net", "topology.toml"), "limits.sessions=20000"
	must(t, os.Rename(file, file+".aside"))
	err := c.Change(c.Dir, setting).Check()
	for _, text := range []string{"r2 could not run epoch 2", "topology.toml", "nothing has changed"} {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Fatalf("got %v, want a refusal with %q", err, text)
		}
	}
	must(t, os.Rename(file+".aside", file))
	c.check()
	c.reconfigure(setting)
}
