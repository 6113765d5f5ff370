package succession

import (
	"bytes"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	verifier "github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/receipt"
)

// earlyEvidence was created before any replica was rebuilt.
type earlyEvidence struct {
	receipts [][]byte
	backup   string
}

// newReceipts submits an update, and returns its full and its compact receipt.
func (r *rounds) newReceipts() [][]byte {
	result := r.signedResult(r.clusterFile("client", r.first))
	full, err := receipt.GetFull(r.context(), result)
	r.must(err)
	compact, err := receipt.GetCompact(r.context(), result)
	r.must(err)
	return [][]byte{full.Encode(), compact.Encode()}
}

func (r *rounds) collectEvidence() earlyEvidence {
	e := earlyEvidence{r.newReceipts(), r.newPath("backup")}
	_, err := r.managerWith(r.first).Backup(r.context(), e.backup, manage.BackupOptions{Key: r.shared})
	r.must(err)
	return e
}

// verifyEvidence verifies against the first files, and against the newest files with the archive.
func (r *rounds) verifyEvidence(e earlyEvidence) {
	r.t.Helper()
	first := r.managerWith(r.first).Dir
	r.wantVerdict(nil, e.receipts, first, nil)
	others := r.archived()
	r.wantVerdict(nil, e.receipts, r.currentDir(), others)
	r.wantVerdict(nil, e.receipts, r.currentDir(), append(r.changesIn(r.ownHistories), others...))
	r.wantVerdict(receipt.ErrChain, e.receipts, r.currentDir(), nil)
	b, err := manage.CheckBackup(r.context(), e.backup, first)
	if err != nil || !b.Trusted {
		r.t.Errorf("the first backup is not trusted; error: %v", err)
	}
}

// archived returns the changes of a recent receipt, and of an archive to which no replica added in its own turn.
func (r *rounds) archived() []receipt.Change {
	recent, err := receipt.GetFull(r.context(), r.signedResult(r.writableFile))
	if recent == nil { // otherwise err is a warning about the changes that only the archive has
		r.must(err)
	}
	return append(recent.Changes, r.changesIn(r.histories)...)
}

func (r *rounds) changesIn(dirs []string) (all []receipt.Change) {
	for _, dir := range dirs {
		changes, err := receipt.ReadChanges(dir)
		r.must(err)
		all = append(all, changes...)
	}
	return all
}

// wantVerdict is prime verify --dir --changes.
func (r *rounds) wantVerdict(want error, receipts [][]byte, dir string, changes []receipt.Change) {
	r.t.Helper()
	trust, err := receipt.LoadTrust(dir)
	r.must(err)
	trust.AcceptRetiredKeys = true // the subject is the derivation of keys
	for i, text := range receipts {
		read, err := receipt.Read(bytes.NewReader(text))
		r.must(err)
		read.Changes = append(read.Changes, changes...)
		if _, err := read.Verify(trust); !errors.Is(err, want) {
			r.t.Errorf("receipt %d of epoch %d against epoch %d with %d changes: got %v, want %v", i, read.Epoch,
				trust.Cluster.Epoch, len(changes), err, want)
		}
	}
}

// afterRounds runs a test of the parties in a cluster without an intruder.
func afterRounds(t *testing.T, n int, configure func(*config.Cluster), test func(*rounds)) {
	if *yearRounds < 2 {
		t.Skip("long test: make rebuilt runs it")
	}
	deployOn(t, fullEquipment, n, configure, func(d *deployment) {
		r := newRounds(d)
		defer r.close()
		test(r)
		r.must(r.outcomes.Check())
		r.logProgress(len(r.ownHistories))
	})
}

// runRounds rebuilds each replica in each round, under load.
func (r *rounds) runRounds() {
	for range *yearRounds * len(r.servers) {
		r.event(yearEvent{"turn", func() { r.must(r.turn()) }})
	}
}

// useFirstFiles starts a scheduler, clients and followers that have only the first files.
func (r *rounds) useFirstFiles() {
	r.startScheduler(r.managerWith(r.first).Dir)
	r.event(yearEvent{"turn of a new scheduler", func() { r.must(r.turn()) }})
	r.visit(r.clusterFile("client", r.first), r.shared)
	f := r.startFollower(r.clusterFile("follower", r.first), r.shared)
	defer f.Close()
	r.wantFresh(f.Conn(), 1)
	r.finalVisits()
}

func TestRebuiltAfterRollback(t *testing.T) {
	afterRounds(t, 6, defaultSettings, func(r *rounds) {
		first := r.collectEvidence()
		undone := r.rollBack()
		r.startParties()
		r.runRounds()
		r.verifyEvidence(first)
		r.wantVerdict(receipt.ErrUndone, undone, r.currentDir(), r.archived())
		r.wantVerdict(receipt.ErrUndone, undone, r.managerWith(r.first).Dir, r.archived())
		r.audit()
		r.useFirstFiles()
	})
}

// rollBack returns the receipts of an update that a forced reconfiguration by r1 and r2 then discards.
func (r *rounds) rollBack() [][]byte {
	const syncTime = 5 * time.Second // a crash can lose the most recent ordinal
	vtime.Elapse(syncTime)
	r.servers[0].stop()
	r.servers[1].stop()
	undone := r.newReceipts()
	r.stopAll()
	r.start(r.servers[0])
	r.start(r.servers[1])
	vtime.Elapse(syncTime)
	change := manage.Change{Survivors: true}
	var added []*deployedReplica
	for _, lost := range r.servers[2:] {
		s := r.newMachine(lost.listed)
		added, change.Replace = append(added, s), append(change.Replace, s.listed)
	}
	file, plan := r.sign(change)
	r.outcomes.Rollback(r.epoch+1, plan.Survivors.Ordinal)
	r.commit(file, plan, added...)
	return undone
}

// release5Rules selects the newest protocol version of release 1.5.0.
func release5Rules(c *config.Cluster) { c.Rules = feature.ProvenMembers.Since() - 1 }

// upgrade restarts all replicas without rosters, which release 1.5.0 did not store.
func (r *rounds) upgrade() {
	r.stopAll()
	for _, s := range r.servers {
		r.must(vfs.RemoveAll(filepath.Join(s.dir, verifier.File)))
		r.start(s)
	}
	r.settle()
}

// More than f of the first keys still exist at the upgrade, so the replicas can sign the missing rosters.
func TestRebuiltAfterUpgrade(t *testing.T) {
	afterRounds(t, 4, release5Rules, func(r *rounds) {
		first := r.collectEvidence()
		r.change(r.manager, settingChange("limits.sessions=20000"))
		r.rotate(r.servers[0])
		r.upgrade()
		r.startParties()
		r.runRounds()
		r.verifyEvidence(first)
		r.audit()
		r.raiseRules()
		r.useFirstFiles()
	})
}

// All keys were rotated before the upgrade, so no roster follows the first epoch. Once the documents are gone, parties
// need files from the upgrade or later.
func TestRebuiltAfterRosterGap(t *testing.T) {
	afterRounds(t, 4, release5Rules, func(r *rounds) {
		first := r.collectEvidence()
		for _, s := range r.servers {
			r.rotate(s)
		}
		r.upgrade()
		r.raiseRules()
		original, upgraded := r.first, r.read(r.manager.Dir)
		r.first = upgraded
		r.startParties()
		r.runRounds()
		recent, warning := receipt.GetFull(r.context(), r.signedResult(r.writableFile))
		if recent == nil || warning == nil {
			r.t.Fatalf("want a receipt with a warning about the gap, got %v", warning)
		}
		r.wantVerdict(nil, [][]byte{recent.Encode()}, r.managerWith(upgraded).Dir, nil)
		r.wantVerdict(receipt.ErrChain, [][]byte{recent.Encode()}, r.managerWith(original).Dir, nil)
		r.change(r.managerWith(upgraded), settingChange("limits.sessions=30000"))
		r.useFirstFiles()
		r.first = original
		r.verifyEvidence(first)
		_, err := r.managerWith(original).Reconfigure(r.context(), settingChange("limits.sessions=20000"), r.operator)
		if err == nil || !strings.Contains(err.Error(), "get the current files") {
			r.t.Errorf("want an error that asks for current files, got %v", err)
		}
	})
}

// The rebuilt replicas do not know the reset that began their stream. They must keep its state, and reset again.
func TestRebuiltWithResets(t *testing.T) {
	afterRounds(t, 4, func(c *config.Cluster) { c.Reset = config.ResetAutomatic }, func(r *rounds) {
		undone := r.newReceipts()
		r.reset()
		first := r.collectEvidence()
		r.startParties()
		r.runRounds()
		r.verifyEvidence(first)
		r.wantVerdict(receipt.ErrUndone, undone, r.currentDir(), r.archived())
		r.useFirstFiles()
		r.reset()
		r.visit(r.readOnlyFile, r.shared)
		if r.count != 1 {
			r.t.Errorf("the first update after a reset has the count %d", r.count)
		}
	})
}

// reset restarts all ephemeral replicas at once.
func (r *rounds) reset() {
	r.stopAll()
	r.epoch, r.count = r.epoch+1, 0
	r.outcomes.Rollback(r.epoch, 0)
	for _, s := range r.servers {
		r.start(s)
	}
	wait.Until(r.t, "the cluster is reset", func() bool {
		done := true
		for _, s := range r.servers {
			if errors.Is(s.Err(), errkind.ErrReset) { // its service manager restarts it
				s.stop()
				r.start(s)
			}
			done = done && s.Status().Epoch == r.epoch
		}
		return done
	})
	r.settle()
}
