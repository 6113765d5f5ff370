package succession

import (
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/manage"
)

// startReplacement signs the replacement of r4, and starts the new replica. edit may be nil.
func (c *trialCluster) startReplacement(a app.Application, edit func(*config.Node)) (config.Edits, *prime.Replica) {
	edits := config.Edits{Replace: []config.Replica{c.newSpare(4)}}
	c.joinSpare(4, c.sign(edits))
	return edits, c.openReplacement(a, edit)
}

func (c *trialCluster) openReplacement(a app.Application, edit func(*config.Node)) *prime.Replica {
	cfg, err := prime.LoadConfig(spareDir(4))
	c.must(err)
	if edit != nil {
		edit(&cfg.Node)
	}
	return c.open(cfg, a)
}

func (c *trialCluster) rotateKey(id int) {
	epoch := c.Config().Epoch
	c.LoseDisk(id)
	c.Restart(id)
	c.Wait("the key rotation", func() bool { return c.Replica(id).Status().Epoch > epoch })
	c.WaitConverged()
}

func (c *trialCluster) change(edits config.Edits, absent ...int) error {
	manager, key := c.Operator()
	_, err := manager.Reconfigure(c.t.Context(), manage.Change{Edits: edits, Absent: absent}, key)
	return err
}

// The next epoch needs the new r4, because r3 is down. The new replica runs, but could not take part.
//
//make:test-long
//make:test-virtual no_snapshots
func TestUnfitNewMemberIsNotCounted(t *testing.T) {
	for name, x := range map[string]struct {
		listenPeers string
		builtIn     bool
		plain       bool
		meanwhile   config.Edits
		reason      string
	}{
		"overtaken change":  {meanwhile: anySetting, reason: "r4 was set up for another change"},
		"other peer port":   {listenPeers: "127.0.0.1:900", reason: "cannot reach r4 at its new address"},
		"no snapshots":      {plain: true, reason: "r4 runs another application"},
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
				if x.plain {
					a = struct{ app.Application }{a}
				}
				edits, r := c.startReplacement(a, func(n *config.Node) { n.ListenPeers = x.listenPeers })
				c.Kill(3)
				c.must(c.change(x.meanwhile, 3))
				c.wantRefusedWithout(edits, x.reason)
				if x.meanwhile.Settings == nil {
					c.must(r.Close())
					c.openReplacement(&fragile{id: 4, on: c}, nil)
					c.wantReplaced(edits)
				}
			})
		})
	}
}

// After key rotations, a new replica also follows a change that was created again, but no other one.
//
//make:test-long
//make:test-virtual first_epoch
func TestNewMemberFollowsRecreatedChange(t *testing.T) {
	for name, earlier := range map[string]config.Edits{"first epoch": {}, "later epoch": anySetting} {
		t.Run(name, func(t *testing.T) {
			runTrial(t, func(c *trialCluster) {
				c.Reconfigure(earlier)
				edits, _ := c.startReplacement(&fragile{id: 4, on: c}, nil)
				c.rotateKey(2)
				c.Kill(3)
				other := config.Edits{Replace: edits.Replace, Settings: []string{"name=other"}}
				c.wantRefusedWithout(other, "r4 was set up for another change")
				c.must(c.change(edits, 3))
				c.wantOrdering()
				c.Kill(4)
			})
		})
	}
}
