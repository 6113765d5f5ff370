package succession

import (
	"crypto"
	"crypto/ed25519"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
)

// operatorFiles returns the names and contents of the files in a directory.
func (c cluster) operatorFiles(dir string) (all string) {
	entries, err := vfs.ReadDir(dir)
	c.must(err)
	for _, e := range entries {
		text, err := vfs.ReadFile(dir + "/" + e.Name())
		c.must(err)
		all += e.Name() + "\n" + string(text)
	}
	return all
}

func (c cluster) succeeds(r *manage.Result, err error) *manage.Result {
	c.t.Helper()
	c.must(err)
	return r
}

func publicKeysOf(keys ...ed25519.PrivateKey) (public []ed25519.PublicKey) {
	for _, key := range keys {
		public = append(public, key.Public().(ed25519.PublicKey))
	}
	return public
}

func TestDifferencesAreConfirmedBeforeTheyAreSaved(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		c.add(c.Client(), 1)
		_, key := c.Operator()
		ctx, m, change := t.Context(), manage.Cluster{Dir: c.saveAnchor()}, settingChange("limits.sessions=20000")
		c.Reconfigure(settingChange("name=other").Edits)
		c.renewKeys(2)
		c.sign(change)
		first, declined, shown, reported := c.operatorFiles(m.Dir), errors.New("declined"), manage.Plan{}, ""
		m.Confirm = func(_ string, p manage.Plan) error { shown = p; return declined }
		m.Progress = func(p manage.Progress) {
			if p.Step == manage.StepWarning {
				reported += p.Text
			}
		}
		ends := func(want error) func(*manage.Result, error) {
			return func(_ *manage.Result, err error) {
				t.Helper()
				if !errors.Is(err, want) || len(shown.Adopted) != 1 || !strings.Contains(shown.Text, "→ other") ||
					!strings.Contains(reported, "→ other") {
					t.Errorf("%v; shown: %q; reported: %q", err, shown.Text, reported)
				}
				if c.operatorFiles(m.Dir) != first {
					t.Fatal("the files were updated without a confirmation")
				}
				shown, reported = manage.Plan{}, ""
			}
		}
		ends(declined)(m.Reconfigure(ctx, change, key))
		ends(declined)(m.Reconfigure(ctx, manage.Change{Edits: change.Edits, Out: root + "/out.json"}, key))
		ends(declined)(m.Sign(ctx, changeFile, key))
		ends(declined)(m.Submit(ctx, changeFile))
		unchanged := c.succeeds(m.Reconfigure(ctx, manage.Change{}, key))
		ends(nil)(unchanged, nil)
		if !strings.Contains(strings.Join(unchanged.Left, "\n"), "was not updated") {
			t.Errorf("the remaining steps are %q", unchanged.Left)
		}
		c.Kill(3)
		c.Kill(4)
		ends(declined)(m.Reconfigure(ctx, manage.Change{Survivors: true, Absent: []int{3, 4}}, key))
		if _, err := m.Reconfigure(ctx, change, key); err == nil || c.operatorFiles(m.Dir) != first {
			t.Fatalf("a call without a quorum must fail and save nothing: %v", err)
		}
		m.Confirm, reported = nil, ""
		for _, want := range []int{1, 0} {
			r := c.succeeds(m.Reconfigure(ctx, manage.Change{}, key))
			if len(r.Adopted) != want || len(r.Differences) > 0 || strings.Count(reported, "→ other") != 1 {
				t.Errorf("without Confirm, %v was adopted, and %q reported", r.Adopted, reported)
			}
		}
	})
}

// Replicas that were rebuilt have no changes from before.
//
//make:test-long
func TestOperatorsNeedSignedChanges(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		c.add(c.Client(), 1)
		current, anna := c.Operator()
		ctx, m, ben := t.Context(), manage.Cluster{Dir: c.saveAnchor()}, client.NewKey()
		c.renewKeys(1, 2, 3, 4)
		if r := c.succeeds(m.Reconfigure(ctx, settingChange("name=first"), anna)); len(r.Adopted) > 0 {
			t.Errorf("after rotations, the first files differ in %v", r.Adopted)
		}
		replace := func(old, next ed25519.PrivateKey) {
			c.succeeds(current.Reconfigure(ctx,
				manage.Change{RemoveOperators: publicKeysOf(old), AddOperators: publicKeysOf(next)}, old))
		}
		interim := client.NewKey()
		replace(anna, interim)
		replace(interim, ben)
		c.renewKeys(1)
		if r := c.succeeds(m.Reconfigure(ctx, settingChange("name=second"), ben)); len(r.Adopted) != 2 {
			t.Errorf("after a change of operators, the files differ in %v", r.Adopted)
		}
		replace(ben, anna)
		c.renewKeys(1, 2, 3, 4)
		if _, err := m.Reconfigure(ctx, settingChange("name=third"), anna); !errors.Is(err, survey.ErrUnproven) {
			t.Errorf("without the change of operators: %v", err)
		}
		c.succeeds(current.Reconfigure(ctx, settingChange("name=third"), anna))
	})
}

// The stand-ins report a configuration that the caller's files lack, with several histories.
func TestUnattendedCallsNeedSignedDifferences(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		c.add(c.Client(), 1)
		_, anna := c.Operator()
		ctx, dir, change := t.Context(), c.saveAnchor(), settingChange("limits.sessions=20000")
		c.Reconfigure(config.Edits{AddClients: keyList("a")})
		c.Reconfigure(config.Edits{AddClients: keyList("b")})
		c.sign(change)
		earlier, err := clusterdir.ReadChange(c.Dir(1) + "/epochs/2.json")
		c.must(err)
		genuine, err := clusterdir.ReadChange(c.Dir(1) + "/epochs/3.json")
		c.must(err)
		forged, err := reconfig.NewDocument(genuine.Change)
		c.must(err)
		forged.Sign(client.NewKey())
		machines := c.impersonate(&genuine.Change.Operators)
		machines[0].changes, machines[1].changes = []*reconfig.Document{earlier}, []*reconfig.Document{earlier, forged}
		stop := (&deployment{t: t}).serve(machines)
		accept := func(string, manage.Plan) error { return nil }
		before, key, yes := c.operatorFiles(dir), unusedKey{anna, t}, manage.Cluster{Dir: dir, Confirm: accept}
		yes.Unattended, change.Out = true, root+"/out.json"
		refused := func(_ *manage.Result, err error) {
			t.Helper()
			if !errors.Is(err, survey.ErrUnsigned) || !errors.Is(err, manage.ErrInvalid) {
				t.Errorf("got %v", err)
			}
		}
		refused(yes.Sign(ctx, changeFile, key))
		for _, m := range []manage.Cluster{{Dir: dir}, yes} {
			refused(m.Reconfigure(ctx, change, key))
			c.succeeds(m.Reconfigure(ctx, manage.Change{}, key))
		}
		if c.operatorFiles(dir) != before {
			t.Fatal("the files were updated")
		}
		c.succeeds(manage.Cluster{Dir: c.copyAnchor(dir), Confirm: accept}.Reconfigure(ctx, change, anna))
		stop()
		machines[3].changes, change.Out = []*reconfig.Document{genuine}, root+"/again.json"
		defer (&deployment{t: t}).serve(machines)()
		if r := c.succeeds(yes.Reconfigure(ctx, change, anna)); len(r.Adopted) != 2 || c.operatorFiles(dir) == before {
			t.Errorf("with the signed change, %v was adopted", r.Adopted)
		}
	})
}

// The digest omits addresses, so the real replicas would accept a change that has a false one.
func TestUnattendedCallsSignNoFalseAddress(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		c.add(c.Client(), 1)
		_, anna := c.Operator()
		m, change := manage.Cluster{Dir: c.saveAnchor()}, settingChange("limits.sessions=20000")
		c.renewKeys(1)
		machines := c.impersonate(&reconfig.Operators{Quorum: 1, Keys: publicKeysOf(anna)})
		reported := slices.Clone(machines[0].cluster.Replicas)
		reported[3].ClientAddress = "127.0.0.1:1"
		for i := range machines {
			machines[i].cluster.Replicas = reported
		}
		defer (&deployment{t: t}).serve(machines)()
		change.Out, change.Absent = root+"/out.json", []int{4}
		if _, err := m.Reconfigure(t.Context(), change, unusedKey{anna, t}); !errors.Is(err, survey.ErrUnsigned) {
			t.Errorf("got %v", err)
		}
	})
}

// copyAnchor returns a second directory with an operator's files.
func (c cluster) copyAnchor(dir string) string {
	c.must(vfs.MkdirAll(dir+"-copy", 0o700))
	for _, name := range []string{config.ClusterFile, reconfig.OperatorsFile} {
		text, err := vfs.ReadFile(dir + "/" + name)
		c.must(err)
		c.must(vfs.WriteFile(dir+"-copy/"+name, text, 0o600))
	}
	return dir + "-copy"
}

//make:test-long
func TestUnattendedCallsFollowSignedChanges(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		c.add(c.Client(), 1)
		current, key := c.Operator()
		ctx, m := t.Context(), manage.Cluster{Dir: c.saveAnchor()}
		c.sign(settingChange("name=rebased"))
		c.renewKeys(1)
		c.succeeds(current.Submit(ctx, changeFile))
		c.renewKeys(2)
		c.succeeds(m.Reconfigure(ctx, settingChange("name=second"), key))
		c.WaitConverged()
		current, _ = c.confirming()
		c.Kill(3)
		c.Kill(4)
		c.succeeds(current.Reconfigure(ctx, manage.Change{Survivors: true, Absent: []int{3, 4}}, key))
		c.Restart(3)
		c.Restart(4)
		c.WaitConverged()
		c.succeeds(m.Reconfigure(ctx, settingChange("name=third"), key))
	})
}

// unusedKey fails the test if it signs anything.
type unusedKey struct {
	ed25519.PrivateKey
	t *testing.T
}

func (k unusedKey) Sign(r io.Reader, message []byte, o crypto.SignerOpts) ([]byte, error) {
	k.t.Errorf("%.24q was signed", message)
	return k.PrivateKey.Sign(r, message, o)
}

// impersonate stops the replicas, and returns stand-ins with their keys that report other operators.
func (c cluster) impersonate(operators *reconfig.Operators, changes ...*reconfig.Document) (machines []standIn) {
	c.WaitConverged()
	running := c.Config()
	for _, r := range running.Replicas {
		c.Kill(r.ID)
		cfg, err := prime.LoadConfig(c.Dir(r.ID))
		c.must(err)
		machines = append(machines, standIn{listed: r, key: cfg.Key, cluster: running, changes: changes,
			state: operator.State{Replica: r.ID, Epoch: running.Epoch, Config: running.Digest(), Newest: 1,
				Rules: config.NewestRules, Operators: operators}})
	}
	return machines
}

// The stand-ins report the real configuration, and an operator that was removed.
func TestFalseOperatorsAreNeitherSignedNorSaved(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		c.add(c.Client(), 1)
		ctx, stolen := t.Context(), client.NewKey()
		_, anna := c.Operator()
		current, added := c.sign(manage.Change{AddOperators: publicKeysOf(stolen)})
		c.succeeds(current.Submit(ctx, changeFile))
		c.succeeds(current.Reconfigure(ctx, manage.Change{RemoveOperators: publicKeysOf(stolen)}, anna))
		c.WaitConverged()
		m := manage.Cluster{Dir: c.saveAnchor(), Confirm: func(string, manage.Plan) error { return nil }}
		known, change, key := c.Config(), settingChange("name=other"), unusedKey{anna, t}
		c.Reconfigure(settingChange("limits.sessions=20000").Edits)
		c.must(vfs.Remove(changeFile))
		c.sign(change)
		replayed, err := added.Rebase(&known)
		c.must(err)
		unsigned := replayed.Change
		unsigned.Next.Name = "forged"
		forged, err := reconfig.NewDocument(unsigned)
		c.must(err)
		forged.Sign(stolen)
		genuine, err := clusterdir.ReadChange(c.Dir(1) + "/epochs/4.json")
		c.must(err)
		machines := c.impersonate(&added.Change.Operators, genuine)
		machines[2].changes, machines[3].changes = []*reconfig.Document{added, forged}, []*reconfig.Document{replayed}
		defer (&deployment{t: t}).serve(machines)()
		for _, bare := range []bool{false, true} {
			if bare {
				c.must(vfs.Remove(m.Dir + "/" + reconfig.OperatorsFile))
				c.must(vfs.WriteFile(clusterdir.File(m.Dir), genuine.Change.Next.Encode(), 0o644))
			}
			before := c.operatorFiles(m.Dir)
			refused := func(_ *manage.Result, err error) {
				t.Helper()
				if !errors.Is(err, survey.ErrUnproven) || !errors.Is(err, manage.ErrInvalid) {
					t.Errorf("bare %v: %v", bare, err)
				}
			}
			refused(m.Reconfigure(ctx, change, key))
			refused(m.Reconfigure(ctx, manage.Change{Edits: change.Edits, Out: root + "/out.json"}, key))
			alone := config.Edits{Remove: []int{2, 3, 4}, Settings: []string{"f=0"}}
			refused(m.Reconfigure(ctx, manage.Change{Edits: alone, Survivors: true}, key))
			refused(m.Sign(ctx, changeFile, key))
			c.succeeds(m.Reconfigure(ctx, manage.Change{Edits: change.Edits, DryRun: true}))
			c.succeeds(m.Reconfigure(ctx, manage.Change{}, key))
			if c.operatorFiles(m.Dir) != before {
				t.Errorf("bare %v: the files were updated", bare)
			}
		}
	})
}

// A signer's files can be newer than the base of a change, which then takes effect in a later epoch than it names.
func TestRebasedChangeProvesOperators(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		c.add(c.Client(), 1)
		ctx, ben := t.Context(), client.NewKey()
		current, _ := c.sign(manage.Change{AddOperators: publicKeysOf(ben)})
		c.renewKeys(2)
		m := manage.Cluster{Dir: c.saveAnchor()}
		c.succeeds(current.Submit(ctx, changeFile))
		c.succeeds(m.Reconfigure(ctx, settingChange("name=other"), ben))
	})
}

func TestRetryReportsNewDifferences(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		c.add(c.Client(), 1)
		current, key := c.Operator()
		m := manage.Cluster{Dir: c.saveAnchor()}
		add, remove := config.Edits{AddClients: keyList("a")}, config.Edits{RemoveClients: keyList("a")}
		c.Reconfigure(add)
		c.Reconfigure(remove)
		var shown []string
		declined, saved := errors.New("declined"), ""
		m.Confirm = func(_ string, p manage.Plan) error {
			for _, d := range p.Adopted {
				shown = append(shown, d.Setting)
			}
			if saved != "" {
				return declined
			}
			saved = string(c.Config().Encode())
			ben := client.NewKey() // adds the client, and is unknown to the caller
			c.succeeds(current.Reconfigure(t.Context(), manage.Change{AddOperators: publicKeysOf(ben)}, key))
			c.succeeds(current.Reconfigure(t.Context(), manage.Change{Edits: add, RemoveOperators: publicKeysOf(ben)}, ben))
			return nil
		}
		_, err := m.Reconfigure(t.Context(), settingChange("name=other"), key)
		if !errors.Is(err, declined) || !slices.Equal(shown, []string{"rotated_from", "clients"}) {
			t.Errorf("the confirmations showed %v: %v", shown, err)
		}
		if text, err := vfs.ReadFile(clusterdir.File(m.Dir)); string(text) != saved {
			t.Errorf("the saved configuration is not the confirmed one: %v", err)
		}
	})
}
