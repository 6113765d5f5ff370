package manage_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

func wantError(t *testing.T, phrase string) func(any, error) {
	return func(_ any, err error) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), phrase) {
			t.Fatalf("want an error with %q, got %v", phrase, err)
		}
	}
}

// copyFiles copies files between directories.
func copyFiles(from, to string, names ...string) {
	for _, name := range names {
		must(0, os.WriteFile(filepath.Join(to, name), must(os.ReadFile(filepath.Join(from, name))), 0o600))
	}
}

func TestSecondOperatorSignsForcedChange(t *testing.T) {
	vtime.Test(t, testSecondOperatorSignsForcedChange)
}

func testSecondOperatorSignsForcedChange(t *testing.T) {
	anna, ben := newKey(), newKey()
	l, replicas := running(t, 1, 2, anna, ben)
	ctx, c := t.Context(), manage.Cluster{Dir: l.Dir, Confirm: accept}
	outdated, file := manage.Cluster{Dir: t.TempDir(), Confirm: accept}, filepath.Join(t.TempDir(), "forced.json")
	copyFiles(l.Dir, outdated.Dir, config.ClusterFile, reconfig.OperatorsFile)
	ends(t, manage.OutcomeRunning, 2)(c.Reconfigure(ctx, setting("limits.sessions=20000"), anna, ben))
	wantState(t, replicas[0], "b", "ab")
	for _, lost := range replicas[1:] {
		lost.CloseNow()
	}
	ends(t, manage.OutcomeWritten, 3)(c.Reconfigure(ctx, shrinking(file), anna))
	wantError(t, "update your cluster.toml")(outdated.Sign(ctx, file, ben))
	copyFiles(l.Dir, outdated.Dir, config.ClusterFile)
	ends(t, manage.OutcomeSigned, 3)(outdated.Sign(ctx, file, ben))
	ends(t, manage.OutcomeRunning, 3)(outdated.Submit(ctx, file))
}

//make:test-long
func TestTwoLostDisksAfterRotations(t *testing.T) { vtime.Test(t, testTwoLostDisksAfterRotations) }

func testTwoLostDisksAfterRotations(t *testing.T) {
	key := newKey()
	l, replicas := running(t, 1, 1, key)
	files := []string{config.ClusterFile, reconfig.OperatorsFile, config.NodeFile, config.KeyFile}
	archives := map[int]string{3: t.TempDir(), 4: t.TempDir()}
	restore := func(id int) {
		must(0, errors.Join(os.RemoveAll(l.ReplicaDir(id)), os.Mkdir(l.ReplicaDir(id), 0o700)))
		copyFiles(archives[id], l.ReplicaDir(id), files...)
		replicas[id-1] = start(t, l, id)
	}
	for _, id := range []int{3, 4} {
		copyFiles(l.ReplicaDir(id), archives[id], files...)
		replicas[id-1].CloseNow()
		restore(id)
		testcluster.WaitRunning(t, replicas[id-1])
	}
	c := manage.Cluster{Dir: l.Dir, Confirm: accept}
	ends(t, manage.OutcomeRunning, 4)(c.Reconfigure(t.Context(), setting("limits.sessions=20000"), key))
	wantState(t, replicas[0], "b", "ab")
	replicas[2].CloseNow()
	replicas[3].CloseNow()
	restore(3)
	restore(4)
	wait.Until(t, "both name the remedy", func() bool {
		return strings.Count(replicas[2].Status().State+replicas[3].Status().State, reconfig.QuorumLossRemedy) == 2
	})
	change := manage.Change{Survivors: true, Absent: []int{3, 4}}
	wantError(t, reconfig.QuorumLossRemedy)(c.Reconfigure(t.Context(), change, key))
	change.Absent = []int{3} // two of three replicas are a quorum, and can certify the third's key
	change.Remove, change.Settings = []int{4}, []string{"f=0"}
	ends(t, manage.OutcomeRunning, 5)(c.Reconfigure(t.Context(), change, key))
	wantState(t, replicas[0], "c", "abc")
}

// hanging is an application whose updates wait until a channel is closed.
type hanging struct {
	text
	works   func() bool // if set, suspends the fault
	release <-chan struct{}
}

func (h *hanging) Deliver(batch []app.Record) [][]byte {
	if h.works == nil || !h.works() {
		<-h.release
	}
	return h.text.Deliver(batch)
}

func TestChangeWithHungApplication(t *testing.T) { vtime.Test(t, testChangeWithHungApplication) }

func testChangeWithHungApplication(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	key, release := newKey(), make(chan struct{})
	l := newCluster(t, 1, 1, key)
	replicas := testcluster.Start(l, func(cfg config.Config) (*prime.Replica, error) {
		if cfg.Node.ID == 4 {
			return prime.Open(cfg, &hanging{release: release})
		}
		return open(cfg)
	})
	defer close(release)
	wantState(t, replicas[0], "a", "a")
	c, begun := manage.Cluster{Dir: l.Dir, Confirm: accept}, time.Now()
	change := setting("limits.sessions=20000")
	r, err := c.Reconfigure(t.Context(), change, key)
	wantError(t, "r4 did not vote for the change: cannot write a checkpoint: the application has not returned")(r, err)
	wantError(t, "nothing has changed yet, but a faulty replica can still submit the signed change until "+
		r.Until.Local().Format(time.DateTime)+"; repeat the command when that is fixed, or add --absent r4")(r, err)
	change.Absent = []int{4}
	ends(t, manage.OutcomeRunning, 2)(c.Reconfigure(t.Context(), change, key))
	if took := time.Since(begun); took > time.Minute {
		t.Errorf("the change took %s of virtual time", took)
	}
	wantState(t, replicas[0], "b", "ab")
}

// An epoch ends with a checkpoint, so a committed change waits for applications that hang after the vote. A later call
// must still return.
func TestChangeWithAllApplicationsHung(t *testing.T) {
	vtime.Test(t, testChangeWithAllApplicationsHung)
}

func testChangeWithAllApplicationsHung(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	hung, release := context.WithCancel(t.Context())
	defer release()
	key := newKey()
	l := newCluster(t, 1, 1, key)
	var votes atomic.Int32
	testcluster.Start(l, func(cfg config.Config) (*prime.Replica, error) {
		return prime.Open(cfg, &hanging{works: func() bool { return votes.Load() < 4 }, release: hung.Done()})
	})
	c := manage.Cluster{Dir: l.Dir, Confirm: accept, Timeout: 5 * time.Second, Progress: func(p manage.Progress) {
		if strings.Contains(p.Text, "voted for the change") {
			votes.Add(1)
		}
	}}
	change := setting("limits.sessions=20000")
	brief, stop := context.WithTimeout(ctx, 3*time.Second)
	defer stop()
	wantError(t, "interrupted while the change was being committed")(c.Reconfigure(brief, change, key))
	_, err := c.Reconfigure(ctx, change, key)
	if !errors.Is(err, manage.ErrUnavailable) || !strings.Contains(err.Error(), "epoch 2 has not begun after 5s") {
		t.Fatalf("want the end of Timeout, got %v", err)
	}
	release()
	ends(t, manage.OutcomeUnchanged, 2)(c.Reconfigure(ctx, change, key))
}
