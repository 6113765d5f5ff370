package manage_test

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

// shrinking is a forced reconfiguration from the state of r1 that may lower f to 0. out may be empty.
func shrinking(out string, absent ...int) manage.Change {
	return manage.Change{Survivors: true, From: 1, Absent: absent, Out: out, Edits: setting("f=0").Edits}
}

// TestForcedChangeNeedsASurvivor submits a signed forced reconfiguration while its only survivor is stopped.
func TestForcedChangeNeedsASurvivor(t *testing.T) { vtime.Test(t, testForcedChangeNeedsASurvivor) }

func testForcedChangeNeedsASurvivor(t *testing.T) {
	key := newKey()
	l, replicas := running(t, 1, 1, key)
	for _, lost := range replicas[1:] {
		lost.CloseNow()
	}
	ctx, c, file := t.Context(), manage.Cluster{Dir: l.Dir, Confirm: accept}, filepath.Join(t.TempDir(), "change.json")
	ends(t, manage.OutcomeWritten, 2)(c.Reconfigure(ctx, shrinking(file), key))
	replicas[0].CloseNow()
	fails(t, manage.ErrUnavailable)(c.Submit(ctx, file))
	if kept := must(config.LoadCluster(filepath.Join(l.Dir, config.ClusterFile))); kept.Epoch != 1 {
		t.Fatalf("the operator's cluster.toml has epoch %d, which no replica knows", kept.Epoch)
	}
}

// TestForcedChangeNeedsEnoughMembers keeps three absent replicas, which would never follow a single survivor.
func TestForcedChangeNeedsEnoughMembers(t *testing.T) {
	vtime.Test(t, testForcedChangeNeedsEnoughMembers)
}

func testForcedChangeNeedsEnoughMembers(t *testing.T) {
	key := newKey()
	l, replicas := running(t, 1, 1, key)
	for _, absent := range replicas[1:] {
		absent.CloseNow()
	}
	ctx, c := t.Context(), manage.Cluster{Dir: l.Dir, Confirm: accept}
	change := manage.Change{Survivors: true, From: 1, Absent: []int{2, 3, 4}}
	fails(t, manage.ErrUnavailable)(c.Reconfigure(ctx, change, key))
	change.Out = filepath.Join(t.TempDir(), "change.json")
	ends(t, manage.OutcomeWritten, 2)(c.Reconfigure(ctx, change, key))
	fails(t, manage.ErrUnavailable)(c.Submit(ctx, change.Out))
	if epoch := epochOf(t, l, 1); epoch != 1 {
		t.Errorf("r1 is in epoch %d", epoch)
	}
}

// TestRepeatedForcedChange repeats a forced reconfiguration that only r1 and the operator's cluster.toml have.
func TestRepeatedForcedChange(t *testing.T) { vtime.Test(t, testRepeatedForcedChange) }

func testRepeatedForcedChange(t *testing.T) {
	key := newKey()
	l, replicas := running(t, 1, 1, key)
	replicas[2].CloseNow()
	replicas[3].CloseNow()
	ctx, c := t.Context(), manage.Cluster{Dir: l.Dir, Confirm: accept}
	file, next := forceAtFirst(t, l, manage.Change{Absent: []int{3, 4}}, key)
	if err := os.WriteFile(filepath.Join(l.Dir, config.ClusterFile), next.Encode(), 0o600); err != nil {
		t.Fatal(err)
	}
	r := ends(t, manage.OutcomeRunning, 2)(c.Submit(ctx, file))
	if !strings.Contains(r.Summary, "more of its replicas") || len(r.Left) != 0 {
		t.Errorf("%s; left: %q", r.Summary, r.Left)
	}
	wait.Until(t, "r2 is in epoch 2", func() bool { return epochOf(t, l, 2) == 2 })
	replicas[1].CloseNow()
	replicas[0].CloseNow()
	fails(t, manage.ErrUnavailable)(c.Submit(ctx, file))
}

// TestCompetingForcedChanges checks that r2 is not given one forced reconfiguration after r1 has accepted another,
// and that both remedies in the error work.
func TestCompetingForcedChanges(t *testing.T) { vtime.Test(t, testCompetingForcedChanges) }

func testCompetingForcedChanges(t *testing.T) {
	key := newKey()
	l, replicas := running(t, 1, 1, key)
	replicas[2].CloseNow()
	replicas[3].CloseNow()
	ctx, c := t.Context(), manage.Cluster{Dir: l.Dir, Confirm: accept}
	second := setting("limits.sessions=20000")
	second.Survivors, second.From, second.Absent = true, 2, []int{3, 4}
	second.Out = filepath.Join(t.TempDir(), "second.json")
	ends(t, manage.OutcomeWritten, 2)(c.Reconfigure(ctx, second, key))
	first, _ := forceAtFirst(t, l, manage.Change{Absent: []int{3, 4}}, key)
	fails(t, manage.ErrConflict)(c.Submit(ctx, second.Out))
	// Without r1, which is in another epoch, this change would leave r2 as a cluster of one.
	fails(t, manage.ErrConflict)(c.Reconfigure(ctx, manage.Change{Survivors: true, From: 2}, key))
	if epoch := epochOf(t, l, 2); epoch != 1 {
		t.Fatalf("r2 is in epoch %d", epoch)
	}
	alone := shrinking("")
	alone.Remove, alone.From, alone.DryRun = []int{1}, 2, true
	ends(t, manage.OutcomePlanned, 2)(c.Reconfigure(ctx, alone, key))
	fails(t, manage.ErrInvalid)(c.Submit(ctx, filepath.Join(l.Dir, "r1", "epochs", "2.json"))) // no call saved the key
	ends(t, manage.OutcomeRunning, 2)(c.Submit(ctx, first))
	if epoch := epochOf(t, l, 2); epoch != 2 {
		t.Errorf("r2 is in epoch %d", epoch)
	}
}

// TestResetApprovalMustArrive stops all replicas while the first of two operators confirms a reset.
func TestResetApprovalMustArrive(t *testing.T) { vtime.Test(t, testResetApprovalMustArrive) }

func testResetApprovalMustArrive(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	anna, l := newKey(), resettable(t)
	if err := manage.InstallOperators(l.Dir, operatorsOf(2, anna, newKey())); err != nil {
		t.Fatal(err)
	}
	replicas := testcluster.Start(l, open)
	stop := func(string, manage.Plan) error {
		for _, r := range replicas {
			r.CloseNow()
		}
		return nil
	}
	wantState(t, replicas[0], "a", "a")
	must(0, stop("", manage.Plan{}))
	for i := range replicas {
		replicas[i] = start(t, l, i+1)
	}
	ctx, reset := t.Context(), manage.Change{Survivors: true}
	wait.Until(t, "the replicas accept an approval", func() bool {
		r, err := manage.Cluster{Dir: l.Dir, Confirm: accept}.Reconfigure(ctx, reset, anna)
		return err == nil && r.Outcome == manage.OutcomeSigned
	})
	bare := filepath.Join(t.TempDir(), config.ClusterFile) // without operators.toml
	must(0, os.WriteFile(bare, must(os.ReadFile(clusterdir.File(l.Dir))), 0o600))
	c := manage.Cluster{Dir: bare, Confirm: accept}
	fails(t, manage.ErrInvalid, survey.ErrUnproven)(c.Reconfigure(ctx, reset, anna))
	fails(t, manage.ErrUnavailable, manage.ErrPending)(
		manage.Cluster{Dir: l.Dir, Confirm: stop}.Reconfigure(ctx, reset, anna))
}

// resettable creates a cluster of four ephemeral replicas that operators may reset.
func resettable(t *testing.T) *testcluster.Cluster {
	return testcluster.New(t, testcluster.Options{F: 1, Configure: func(c *config.Cluster, n *config.Node) {
		c.Reset, n.Storage.Mode = config.ResetOperator, config.StorageEphemeral
	}})
}

// forceAtFirst signs a forced reconfiguration from the state of r1, and gives it to r1 alone.
func forceAtFirst(t *testing.T, l *testcluster.Cluster, change manage.Change,
	key ed25519.PrivateKey) (string, config.Cluster) {
	t.Helper()
	change.Survivors, change.From, change.Out = true, 1, filepath.Join(t.TempDir(), "change.json")
	c := manage.Cluster{Dir: l.Dir, Confirm: accept}
	next := ends(t, manage.OutcomeWritten, 2)(c.Reconfigure(t.Context(), change, key)).Next
	d, submission, err := clusterdir.ReadChangeWithKey(change.Out)
	must(0, err)
	give := func(o *operator.Conn, ctx context.Context) (int, error) {
		return 0, o.Force(ctx, d, submission, next.Replicas[0].PublicKey)
	}
	if _, err := survey.Ask(t.Context(), next.Replicas[0], time.Minute, give); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "r1 is in epoch 2", func() bool { return epochOf(t, l, 1) == 2 })
	return change.Out, next
}

// epochOf asks a replica for its epoch, until it responds.
func epochOf(t *testing.T, l *testcluster.Cluster, id int) (epoch uint32) {
	t.Helper()
	r := must(config.LoadCluster(filepath.Join(l.Dir, config.ClusterFile))).Replicas[id-1]
	wait.Until(t, fmt.Sprintf("r%d responds", id), func() bool {
		state, err := survey.Ask(t.Context(), r, survey.Timeout, (*operator.Conn).State)
		epoch = state.Epoch
		return err == nil
	})
	return epoch
}
