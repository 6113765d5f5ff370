package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/transport/memory"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/errkind"
)

// wantNoSignature demands that a replica with lost state signs nothing in an epoch, until it has a new key or stops.
func wantNoSignature(t *testing.T, r *resident, epoch uint32) {
	t.Helper()
	wait.For(t, func() error {
		s := r.Status()
		switch {
		case s.Epoch > epoch:
		case s.Epoch == epoch && s.Counters.Signed > 0:
			t.Fatalf("%s signs in epoch %d with its old key", r.name, epoch)
		case r.Err() != nil:
			wantEnded(t, r.Replica, prime.ErrStateLoss)
		default:
			return fmt.Errorf("%s is still %s", r.name, s.State)
		}
		return nil
	})
}

// TestOldRulesDirectoryAfterUpgrade: a directory from the time of rules 1 is restored after the replica has signed
// under newer rules. With only its keys the replica is refused, and in a copy it gets a new key.
func TestOldRulesDirectoryAfterUpgrade(t *testing.T) {
	vtime.Test(t, testOldRulesDirectoryAfterUpgrade)
}

func testOldRulesDirectoryAfterUpgrade(t *testing.T) {
	skipIfShort(t)
	p := newPlan(t, 1, 0, func(c *config.Cluster, n *config.Node) { quick(c, n); c.Rules = config.ReleaseRules })
	all := p.residents(t)
	r := all[3]
	submitRounds(t, r, "first", 1)
	lose(t, r)
	backup, keys := r.copy(t), &resident{dir: r.copy(t)}
	r.open(t)
	p.reconfigure(t, config.Edits{Settings: []string{"rules=5"}})
	submitRounds(t, r, "second", 3)
	wantExecuted(t, 4, all...)
	lose(t, r)
	r.restore(t, backup)

	keys.identityOnly(t)
	cfg := p.Load(4)
	cfg.Dir = keys.dir
	if err := refusal(cfg, &ledger{}, patientSurvey()); !errors.Is(err, prime.ErrStateLoss) {
		t.Errorf("with only its keys, Open returned %v, want ErrStateLoss", err)
	}

	r.open(t)
	wantNoSignature(t, r, 2)
	reachAll(t, all, 3)
}

// TestOldRulesCopyMissesTwoChanges: a copy from the time of rules 1 is still checked as a copy in the running epoch if
// it first has to pass through an earlier one.
//
//make:test-long
func TestOldRulesCopyMissesTwoChanges(t *testing.T) {
	vtime.Test(t, testOldRulesCopyMissesTwoChanges)
}

func testOldRulesCopyMissesTwoChanges(t *testing.T) {
	skipIfShort(t)
	p := newPlan(t, 1, 1, func(c *config.Cluster, n *config.Node) { quick(c, n); c.Rules = config.ReleaseRules })
	all := p.residents(t)
	r := all[5]
	submitRounds(t, r, "first", 1)
	lose(t, r)
	backup := r.copy(t)
	p.reconfigure(t, config.Edits{Settings: []string{"rules=5"}}, 6)
	p.reconfigure(t, config.Edits{}, 6)
	submitRounds(t, all[0], "second", 3)
	r.restore(t, backup)
	r.open(t)
	wantNoSignature(t, r, 3)
	reachAll(t, all, 4)
}

// TestConfigurationInCodeAfterChange: a replica loses its disk in epoch 2, and its program has the configuration of
// epoch 1. Answers from another epoch do not confirm that the empty directory is new.
func TestConfigurationInCodeAfterChange(t *testing.T) {
	vtime.Test(t, testConfigurationInCodeAfterChange)
}

func testConfigurationInCodeAfterChange(t *testing.T) {
	skipIfShort(t)
	p, all := startPlan(t, 1, 0, quick)
	r, cfg := all[3], p.Load(4)
	p.reconfigure(t, config.Edits{})
	submitRounds(t, r, "second", 3)
	wantExecuted(t, 3, all...)
	lose(t, r)
	cfg.Dir = t.TempDir()
	r.openWith(t, cfg, &ledger{}, withOwnLinks(t, cfg), patientSurvey())
	wantEnded(t, r.Replica, prime.ErrEpochEnded)
	if signed := r.Status().Counters.Signed; signed != 0 {
		t.Errorf("the replica has signed %d messages in epoch 1", signed)
	}
	var err error
	if cfg.Cluster, err = config.LoadCluster(filepath.Join(cfg.Dir, config.ClusterFile)); err != nil {
		t.Fatal(err)
	}
	r.openWith(t, cfg, &ledger{}, withOwnLinks(t, cfg), patientSurvey())
	wantNoSignature(t, r, 2)
}

// TestUnfinishedCheckIsRepeated: a replica that has lost its disk is stopped while it asks its peers, and is opened
// again with WithTransport. Its directory has a marker by then, which proves nothing.
func TestUnfinishedCheckIsRepeated(t *testing.T) { vtime.Test(t, testUnfinishedCheckIsRepeated) }

func testUnfinishedCheckIsRepeated(t *testing.T) {
	skipIfShort(t)
	e := newEmbedded(t, true, quick)
	r, cfg := e.all[1], e.Load(2)
	submitRounds(t, r, "before", 3)
	wantExecuted(t, 3, e.all...)
	lose(t, e.all...)
	cfg.Dir = t.TempDir()
	r.openWith(t, cfg, &ledger{})
	lose(t, r)
	for _, i := range []int{0, 2, 3} {
		e.all[i].open(t)
	}
	r.openWith(t, cfg, &ledger{}, append(e.all[1].links(), patientSurvey())...)
	wantEnded(t, r.Replica, prime.ErrStateLoss)
	if signed := r.Status().Counters.Signed; signed != 0 {
		t.Errorf("the replica has signed %d messages", signed)
	}
}

// TestResetWithEmptyDirectories: replicas that return in empty directories learn that they have lost the epoch. At
// their next start they resign from it, so the cluster resets.
func TestResetWithEmptyDirectories(t *testing.T) { vtime.Test(t, testResetWithEmptyDirectories) }

func testResetWithEmptyDirectories(t *testing.T) {
	skipIfShort(t)
	e := newEmbedded(t, true, func(c *config.Cluster, n *config.Node) {
		c.Reset, n.Storage.Mode = config.ResetAutomatic, config.StorageEphemeral
	})
	submitRounds(t, e.all[1], "before", 3)
	submitRounds(t, e.all[2], "more", 3)
	wantExecuted(t, 6, e.all...)
	for _, i := range []int{1, 2} {
		r := e.all[i]
		lose(t, r)
		r.identityOnly(t)
		touch(t, r.dir, config.NewFile)
		r.openWith(t, e.Load(i+1), &ledger{}, append(e.all[i].links(), patientSurvey())...)
		wantEnded(t, r.Replica, errkind.ErrReset)
	}
	e.all[1].open(t)
	e.all[2].open(t)
	reopenAfterReset(t, e.all, 2)
	submitRounds(t, e.all[1], "after", 1)
	wantExecuted(t, 1, e.all...)
}

// TestEphemeralWithOwnTransportAtEpochEnd: an ephemeral replica that has stopped with ErrEpochEnded starts in the next
// epoch, once.
func TestEphemeralWithOwnTransportAtEpochEnd(t *testing.T) {
	vtime.Test(t, testEphemeralWithOwnTransportAtEpochEnd)
}

func testEphemeralWithOwnTransportAtEpochEnd(t *testing.T) {
	skipIfShort(t)
	p := newPlan(t, 1, 0, quick)
	p.setStorage(t, config.StorageEphemeral, 4)
	r := p.all[3]
	r.options = []prime.Option{withOwnLinks(t, p.Load(4))}
	all := p.residents(t)
	submitRounds(t, r, "before", 1)
	p.change(t, p.current(), config.Edits{}, 4)
	wantEnded(t, r.Replica, prime.ErrEpochEnded)
	cfg := p.Load(4)
	if cfg.Cluster.Epoch == 1 { // on a slow machine it may stop before it has stored the change
		wantRefusal(t, r.Err(), "as a durable replica")
		t.Skip("the replica stopped before it had stored the change")
	}
	r.options = []prime.Option{withOwnLinks(t, cfg)}
	r.open(t)
	submitRounds(t, r, "after", 1)
	wantExecuted(t, 2, all...)
	lose(t, r)
	_, err := prime.Open(cfg, &ledger{}, prime.WithTransport(memory.NewNetwork(4).Endpoint(4)))
	if !errors.Is(err, prime.ErrFolderUsed) {
		t.Errorf("a second start in epoch 2 returned %v, want ErrFolderUsed", err)
	}
}

// TestMovedOutlastsFailedStart: the operator's statement still counts after a start that fails for another reason, also
// in a directory that says that its log was missing.
func TestMovedOutlastsFailedStart(t *testing.T) { vtime.Test(t, testMovedOutlastsFailedStart) }

func testMovedOutlastsFailedStart(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux shows that a directory is a copy")
	}
	skipIfShort(t)
	e := newEmbedded(t, false, quick)
	r, cfg := e.all[1], e.Load(2)
	submitRounds(t, r, "before", 1)
	lose(t, r)
	log, aside := filepath.Join(r.dir, "journal"), filepath.Join(t.TempDir(), "journal")
	if err := os.Rename(log, aside); err != nil {
		t.Fatal(err)
	}
	r.openWith(t, cfg, &ledger{}) // records that the log is missing
	lose(t, r)
	if err := errors.Join(os.RemoveAll(log), os.Rename(aside, log)); err != nil {
		t.Fatal(err)
	}
	r.copyInPlace(t)
	touch(t, r.dir, "moved")
	if _, err := prime.Open(cfg, nil, e.all[1].links()...); err == nil {
		t.Fatal("the replica starts without an application")
	}
	e.all[1].open(t)
	submitRounds(t, r, "after", 1)
}
