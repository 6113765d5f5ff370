package database

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
)

// killer runs a cluster of processes. Its victim is r4.
type killer struct {
	*cluster
	replicas [5]*proctest.Process // by ID
	kills    int
}

const victim = 4

// checkpointBytes is the interval between the checkpoints of a large state. Only killer.checkpoint reaches it.
const checkpointBytes = 16 << 20

// checkpoint submits so many bytes that a checkpoint becomes due.
func (k *killer) checkpoint() { k.submit(checkpointBytes/60000+1, 60000)() }

func (k *killer) start(id int, kill string) {
	k.replicas[id] = startProcess(k.t, k.ReplicaDir(id), kill)
}

func (k *killer) kill(id int) {
	k.replicas[id].Kill()
	k.kills++
}

// killAt restarts the victim so that it kills itself at a point, and submits updates until it has.
func (k *killer) killAt(point string) {
	k.t.Helper()
	k.start(victim, point)
	for deadline := time.Now().Add(patience); !k.killed(victim); k.submit(4, 100)() {
		if time.Now().After(deadline) || k.t.Failed() {
			k.t.Fatalf("r%d has not reached %s", victim, point)
		}
	}
	k.kills++
}

// awaitKill waits until the victim has killed itself at a point.
func (k *killer) awaitKill(point string) {
	k.t.Helper()
	k.replicas[victim].WaitExit()
	if k.kills++; !k.killed(victim) {
		k.t.Fatalf("r%d has not reached %s", victim, point)
	}
}

// resumes checks that a restarted replica has each update once, and has not rebuilt its database.
func (k *killer) resumes(when string, id int) report {
	k.t.Helper()
	r := k.ask(id, "census")
	if k.exactlyOnce(when, r.Census); r.Clears != 0 || r.Restores != 0 {
		k.t.Fatalf("%s: r%d has rebuilt its database: %+v", when, id, r)
	}
	return r
}

// TestKill kills real replicas with SIGKILL around transactions, in snapshots, at arbitrary moments, all at once, and
// at each step of a Restore. Every update is applied exactly once, and a restart alone calls no Restore.
//
// With PRIME_DATABASE_GIB set, each database has 1 GiB first.
func TestKill(t *testing.T) {
	t.Parallel()
	large := full()
	k := &killer{cluster: newCluster(t, func(l *config.Limits) {
		if l.History = 1 << 16; large { // however slowly the victim restarts, its peers have the records that it missed
			l.CheckpointOrdinals, l.CheckpointBytes = 1<<14, checkpointBytes
		}
	})}
	for id := 1; id <= 4; id++ {
		k.start(id, "")
	}
	for id := 1; id <= 4; id++ {
		k.ask(id, "") // it reports only once it runs
	}
	k.connect()
	k.submit(4, 100)()
	k.ask(victim, "")
	k.kill(victim)
	outdated, err := os.ReadFile(k.ReplicaDir(victim) + ".db")
	must(t, err)
	k.start(victim, "")
	for i := 0; large && i < 64; i++ {
		k.submit(32, expanded)()
		k.ask(victim, "")
	}
	k.killAroundTransactions(large)
	k.killAtAnyMoment()
	k.killInRestore(outdated, large)
	for id := 1; id <= 4; id++ {
		k.exactlyOnce(fmt.Sprintf("r%d at the end", id), k.ask(id, "census").Census)
	}
	t.Logf("%d kills, %d updates", k.kills, k.sent.Load())
}

func (k *killer) killAroundTransactions(large bool) {
	for _, point := range []string{"before-apply:1", "after-apply:1", "after-apply:5", "in-snapshot:3"} {
		if k.kill(victim); large && point == "in-snapshot:3" {
			k.start(victim, "in-snapshot:1000")
			k.checkpoint()
			k.awaitKill(point)
		} else {
			k.killAt(point)
		}
		k.start(victim, "")
		k.resumes(point, victim)
	}
	k.kill(victim)
	began := time.Now()
	k.start(victim, "")
	k.ask(victim, "")
	took := time.Since(began)
	r := k.resumes("without new updates", victim)
	if k.t.Logf("%d MiB: a barrier passed %v after the restart", r.Census.Bytes>>20, took); r.Updates != 0 {
		k.t.Errorf("%d updates were delivered again", r.Updates)
	}
}

// killAtAnyMoment kills single replicas while updates are in flight, and then all of them at once.
func (k *killer) killAtAnyMoment() {
	for _, ids := range [][]int{{victim}, {1}, {1, 2, 3, 4}} {
		k.crashing = len(ids) > 1
		wait := k.submit(24, 100)
		k.ask(ids[0], "")
		for _, id := range ids {
			k.replicas[id].Signal(os.Kill)
		}
		for _, id := range ids {
			k.kill(id)
			k.start(id, "")
		}
		wait()
		k.crashing = false
		for _, id := range ids {
			k.resumes(fmt.Sprint("after killing ", ids), id)
		}
	}
}

// killInRestore gives the victim a database from before its checkpoint, and kills it at each step of the rebuild.
func (k *killer) killInRestore(outdated []byte, large bool) {
	for k.ask(victim, "").Start == 0 { // until its log no longer begins at ordinal 1
		if large {
			k.checkpoint()
		} else {
			k.submit(40, 100)()
		}
		k.ask(victim, "checkpoint")
		k.kill(victim)
		k.start(victim, "")
	}
	inRestore := "in-restore:5"
	if large {
		inRestore = "in-restore:2000"
	}
	k.kill(victim)
	must(k.t, os.WriteFile(k.ReplicaDir(victim)+".db", outdated, 0o600))
	for _, point := range []string{"before-invalidation:1", "after-invalidation:1", "after-clear:1", inRestore,
		"after-restore:1", "after-position:1"} {
		k.start(victim, point)
		k.awaitKill(point)
	}
	k.start(victim, "")
	k.submit(8, 100)()
	k.resumes("after the position of a Restore", victim)
}
