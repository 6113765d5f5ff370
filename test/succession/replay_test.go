package succession

import (
	"crypto/ed25519"
	"errors"
	"strings"
	"testing"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
)

func (c cluster) currentFiles() dirFiles {
	files := dirFiles{}
	for _, name := range []string{config.ClusterFile, reconfig.OperatorsFile} {
		text, err := vfs.ReadFile(c.Dir(1) + "/" + name)
		c.must(err)
		files[name] = text
	}
	return files
}

// An operator was added and removed again. Stand-ins omit the removal, and the caller confirms everything.
func TestReplayReinstatesNoOperator(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		c.add(c.Client(), 1)
		ctx, stolen, d := t.Context(), client.NewKey(), &deployment{t: t}
		_, anna := c.Operator()
		before := c.currentFiles()
		current, added := c.sign(manage.Change{AddOperators: publicKeysOf(stolen)})
		c.succeeds(current.Submit(ctx, changeFile))
		c.WaitConverged()
		between := c.currentFiles()
		c.succeeds(current.Reconfigure(ctx, manage.Change{RemoveOperators: publicKeysOf(stolen)}, anna))
		machines := c.impersonate(&added.Change.Operators, added)
		after, running := c.currentFiles(), machines[0].cluster
		change := manage.Change{Edits: settingChange("name=other").Edits, Out: root + "/out.json"}
		accept := func(string, manage.Plan) error { return nil }
		refused := func(name string, files dirFiles) {
			defer d.serve(machines)()
			m := manage.Cluster{Dir: d.install(root+"/"+name, files), Confirm: accept}
			was := c.operatorFiles(m.Dir)
			c.succeeds(m.Reconfigure(ctx, manage.Change{}, anna))
			_, err := m.Reconfigure(ctx, change, unusedKey{anna, t})
			if !errors.Is(err, survey.ErrUnproven) || c.operatorFiles(m.Dir) != was {
				t.Fatalf("files from %s: want a refusal that saves nothing, got %v", name, err)
			}
		}
		refused("before", before)

		// These files list the removed operator, so the change must be void once the stand-ins' keys are retired.
		stop := d.serve(machines)
		c.succeeds(manage.Cluster{Dir: d.install(root+"/between", between), Confirm: accept}.Reconfigure(ctx, change, anna))
		stop()
		signed, err := clusterdir.ReadChange(change.Out)
		if err != nil || signed.Change.Series != [32]byte{} {
			t.Errorf("the change survives key rotations; error: %v", err)
		}
		c.must(vfs.Remove(change.Out))

		replay := func() {
			replayed, err := added.Rebase(&running)
			c.must(err)
			for i := range machines {
				m := &machines[i]
				m.cluster, m.changes = replayed.Change.Next, []*reconfig.Document{replayed}
				m.state.Epoch, m.state.Config = m.cluster.Epoch, m.cluster.Digest()
			}
		}
		replay()
		refused("after", after)
		refused("bare", dirFiles{config.ClusterFile: after[config.ClusterFile]})

		// An earlier call has saved a false epoch that claims to be in the series of the old change.
		running.Epoch, running.RotatedFrom = running.Epoch+1, added.Change.Series
		after[config.ClusterFile+".epoch-3"], after[config.ClusterFile] = after[config.ClusterFile], running.Encode()
		replay()
		refused("misled", after)
	})
}

// A copy of cluster.toml proves its operators, and their change files survive key rotations.
//
//make:test-long
func TestClusterFileProvesOperators(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		c.add(c.Client(), 1)
		ctx, ben := t.Context(), client.NewKey()
		current, anna := c.Operator()
		c.succeeds(current.Reconfigure(ctx, manage.Change{AddOperators: publicKeysOf(ben)}, anna))
		c.renewKeys(1)
		m := manage.Cluster{Dir: c.saveAnchor()}
		c.must(vfs.Remove(m.Dir + "/" + reconfig.OperatorsFile))
		c.succeeds(m.Reconfigure(ctx, manage.Change{Edits: settingChange("name=other").Edits, Out: changeFile}, ben))
		c.renewKeys(2)
		c.succeeds(m.Submit(ctx, changeFile))

		// No digest covers the operators of a forced reconfiguration, so only its signer can verify them.
		c.WaitConverged()
		c.Kill(2)
		c.Kill(3)
		c.Kill(4)
		var warnings string
		m.Confirm = func(string, manage.Plan) error { return nil }
		m.Progress = func(p manage.Progress) { warnings += p.Text }
		c.succeeds(m.Reconfigure(ctx, manage.Change{Survivors: true, From: 1,
			Edits: config.Edits{Remove: []int{2, 3, 4}, Settings: []string{"f=0"}}}, anna))
		for _, key := range []ed25519.PrivateKey{ben, anna} {
			c.must(vfs.Remove(changeFile))
			c.succeeds(m.Reconfigure(ctx, manage.Change{Edits: settingChange("name=third").Edits, Out: changeFile}, key))
			signed, err := clusterdir.ReadChange(changeFile)
			if err != nil || (signed.Change.Series != [32]byte{}) != key.Equal(anna) {
				t.Errorf("only the signer's change may survive key rotations; error: %v", err)
			}
		}
		c.succeeds(m.Sign(ctx, changeFile, ben))
		if strings.Count(warnings, "cannot verify") != 2 {
			t.Errorf("want a warning from each of ben's calls: %s", warnings)
		}
	})
}
