package succession

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/manage"
)

// startReplacement signs the replacement of r4, and starts the new replica. listenPeers may be empty.
func (c *trialCluster) startReplacement(a app.Application, listenPeers string) config.Edits {
	r, err := testcluster.Addresses(4)
	c.must(err)
	r, _, err = config.Keygen(spareDir(4), r)
	c.must(err)
	edits := config.Edits{Replace: []config.Replica{r}}
	d := c.sign(edits)
	cfg, err := prime.LoadConfig(c.Dir(4))
	c.must(err)
	cfg.Node.ListenPeers = listenPeers
	cfg, err = config.JoinRunning(spareDir(4), d.Change.Next, cfg.Node)
	c.must(err)
	c.must(manage.InstallOperators(cfg.Dir, manage.Operators{Quorum: 1, Keys: d.Change.Operators.Keys}))
	testcluster.Open(c.t, cfg, func(cfg config.Config) (*prime.Replica, error) {
		return prime.Open(cfg, a, prime.WithoutControlSocket(), prime.WithLogger(slog.New(slog.DiscardHandler)))
	})
	return edits
}

func (c *trialCluster) change(edits config.Edits, absent ...int) error {
	manager, key := c.Operator()
	_, err := manager.Reconfigure(c.t.Context(), manage.Change{Edits: edits, Absent: absent}, key)
	return err
}

// The next epoch needs the new r4, because r3 is down. The new replica runs, but could not take part.
func TestUnfitNewMemberIsNotCounted(t *testing.T) {
	for name, x := range map[string]struct {
		listenPeers string
		builtIn     bool
		meanwhile   config.Edits
		reason      string
	}{
		"overtaken change":  {meanwhile: anySetting, reason: "r4 was set up for another change"},
		"other peer port":   {listenPeers: "127.0.0.1:900", reason: "cannot reach r4 at its new address"},
		"other application": {builtIn: true, reason: "r4 runs another application"},
	} {
		t.Run(name, func(t *testing.T) {
			runTrial(t, func(c *trialCluster) {
				c.wantOrdering()
				var a app.Application = &fragile{id: 4, on: c}
				if x.builtIn {
					a = struct {
						*fragile
						datadir.BuiltIn
					}{fragile: &fragile{id: 4, on: c}}
				}
				edits := c.startReplacement(a, x.listenPeers)
				c.Kill(3)
				c.must(c.change(x.meanwhile, 3))
				if err := c.change(edits, 3); !strings.Contains(fmt.Sprint(err), x.reason) {
					c.t.Fatalf("got %v, want %q", err, x.reason)
				}
				c.wantOrdering()
			})
		})
	}
}

// After key rotations, a new replica also follows a change that was created again.
func TestNewMemberFollowsRecreatedChange(t *testing.T) {
	for name, earlier := range map[string]config.Edits{"first epoch": {}, "later epoch": anySetting} {
		t.Run(name, func(t *testing.T) {
			runTrial(t, func(c *trialCluster) {
				c.Reconfigure(earlier)
				edits, epoch := c.startReplacement(&fragile{id: 4, on: c}, ""), c.Config().Epoch
				c.LoseDisk(2)
				c.Restart(2)
				c.Wait("the key rotation", func() bool { return c.Replica(2).Status().Epoch > epoch })
				c.WaitConverged()
				c.Kill(3)
				c.must(c.change(edits, 3))
				c.wantOrdering()
				c.Kill(4)
			})
		})
	}
}
