package succession

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
)

// sized returns the edits that set f and k.
func sized(f, k int) config.Edits {
	return config.Edits{Settings: []string{fmt.Sprint("f=", f), fmt.Sprint("k=", k)}}
}

// forced returns a change from the state of r1 that replaces replicas with new machines.
func (c cluster) forced(replaced ...int) manage.Change {
	change := manage.Change{Survivors: true, From: 1}
	for _, id := range replaced {
		change.Replace = append(change.Replace, c.newSpare(id))
	}
	return change
}

// forceNow carries out a forced change without a file, and starts the replacements.
func (c cluster) forceNow(change manage.Change) (*manage.Result, error) {
	manager, key := c.confirming()
	r, err := manager.Reconfigure(c.t.Context(), change, key)
	if err != nil || change.DryRun || change.Out != "" {
		return r, err
	}
	d, err := clusterdir.ReadChange(fmt.Sprintf("%s/epochs/%d.json", c.Dir(change.From), r.Next.Epoch))
	c.must(err)
	for _, spare := range change.Replace {
		c.startSpare(spare.ID, d)
	}
	return r, nil
}

// wantRefusal checks that a forced change is refused as invalid, with all the phrases.
func (c cluster) wantRefusal(change manage.Change, phrases ...string) {
	c.t.Helper()
	_, err := c.forceNow(change)
	lacks := func(phrase string) bool { return !strings.Contains(fmt.Sprint(err), phrase) }
	if !errors.Is(err, manage.ErrInvalid) || slices.ContainsFunc(phrases, lacks) {
		c.t.Fatalf("%v, want ErrInvalid with %q", err, phrases)
	}
}

// wantOrdered checks that a replica gets an update ordered, after a number of earlier ones.
func (c cluster) wantOrdered(id int, earlier uint64) {
	c.t.Helper()
	vtime.Elapse(30 * time.Second)
	_, err := c.Replica(id).Submit(c.limit(time.Minute), []byte("add"))
	c.must(err)
	c.waitCount(id, earlier+1)
}

// r2 has missed a change when r3 and r4 are lost. The operator must decide what happens to it, even if f may fall.
//
//make:test-long
func TestForcedChangeKeepsReachableSurvivor(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		c.Kill(2)
		missed := settingChange("limits.sessions=20000")
		missed.Absent = []int{2}
		manager, key := c.Operator()
		c.succeeds(manager.Reconfigure(t.Context(), missed, key))
		kept := c.add(c.Client(), 5)
		vtime.Elapse(time.Second)
		c.Kill(3)
		c.Kill(4)
		c.Restart(2)
		vtime.Elapse(10 * time.Second)
		c.wantFirstEpoch(2)

		change := c.forced(3, 4)
		c.wantRefusal(change, "r2 responds", "epoch 1", "--absent r2")
		smaller := change
		smaller.Settings = []string{"f=0", "k=1"}
		c.wantRefusal(smaller, "r2 responds")

		change.Absent = []int{2}
		c.succeeds(c.forceNow(change))
		c.wantOrdered(2, kept)
	}, primetest.WithReplicasSubmit())
}

// r2 has lost its disk, and with it a rotated session key, so it responds under another key.
func TestForcedChangeKeepsReplicaWithAnotherKey(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		c.add(c.Client(), 5)
		c.renewKeys(2)
		manager, key := c.Operator()
		c.succeeds(manager.Reconfigure(t.Context(), manage.Change{}, key)) // updates the operator's files
		c.keepOnly(2)
		c.LoseDisk(2)
		c.Restart(2)
		vtime.Elapse(10 * time.Second)
		change := manage.Change{Survivors: true, From: 1, Edits: config.Edits{Settings: []string{"f=0"}}}
		c.wantRefusal(change, "r2 responds")
		change.Remove = []int{2}
		c.succeeds(c.forceNow(change))
	})
}

//make:test-long
//make:test-virtual 1_0_4_..
func TestForcedChangeLowersToleranceOnlyOnRequest(t *testing.T) {
	for _, x := range []struct {
		f, k, members int // r1 survives, and the other members are replaced
		settings      []string
		want          string // the sizes, or a part of the error
	}{
		{1, 0, 4, nil, "f=1 k=0"},
		{1, 0, 1, nil, "add f=0 to"},
		{1, 0, 3, nil, "add f=0 to"},
		{1, 0, 3, []string{"k=1"}, "add f=0 to"},
		{1, 0, 3, []string{"f=0"}, "f=0 k=1"},
		{1, 0, 1, []string{" f = 0"}, "f=0 k=0"},
		{1, 0, 3, []string{"f=1"}, "need 4 replicas"},
		{1, 0, 2, nil, "not a valid cluster size"},
		{1, 1, 4, nil, "f=1 k=0"},
		{1, 1, 4, []string{"k=0"}, "f=1 k=0"},
		{1, 1, 1, nil, "add f=0 to"},
		{1, 1, 1, []string{"f=0"}, "f=0 k=0"},
		{2, 0, 6, nil, "add f=1 to"},
		{0, 3, 7, nil, "f=0 k=3"},
	} {
		t.Run(fmt.Sprint(x.f, x.k, x.members, x.settings), func(t *testing.T) {
			run(t, func(t *testing.T, c cluster) {
				c.keepOnly(1)
				change := c.forced(c.IDs()[1:x.members]...)
				change.Settings, change.DryRun = x.settings, true
				r, err := c.forceNow(change)
				got := fmt.Sprint(err)
				if err == nil {
					got = fmt.Sprintf("f=%d k=%d", r.Next.F, r.Next.K)
				}
				if !strings.Contains(got, x.want) || (err == nil) != strings.HasPrefix(x.want, "f=") {
					t.Errorf("%s, want %s", got, x.want)
				}
			}, primetest.WithSize(x.f, x.k))
		})
	}
}

func TestForcedChangeRefusesMistakenMembers(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		c.add(c.Client(), 5)
		c.keepOnly(2)
		change := c.forced(3, 4)
		change.Absent = []int{5}
		c.wantRefusal(change, "--absent: r5 is not a replica")
		// The public key files of the installation have the same names as those of the replacements.
		change.Absent, change.Replace = nil, c.Config().Replicas[2:]
		c.wantRefusal(change, "the key of r3", "prime keygen")
		c.wantFirstEpoch(1, 2)
	})
}

// r1 is restored from a copy, r3 is replaced, and r4 is absent. r1 would wait for r4, so nothing would be ordered.
func TestCopiedSurvivorWithAnAbsentReplica(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		kept := c.add(c.Client(), 5)
		c.keepOnly(2)
		c.restartWithoutQuorum(2, true)
		change := c.forced(3)
		change.Absent = []int{4}
		for _, change.Out = range []string{changeFile, ""} {
			c.wantRefusal(change, "--absent: r1", "remove or replace r4")
		}
		change.Absent, change.Replace = nil, append(change.Replace, c.newSpare(4))
		c.succeeds(c.forceNow(change))
		c.wantOrdered(1, kept)
	}, primetest.WithReplicasSubmit())
}

// The same plan is refused if r1 still replays its log when the command starts, and so reports no doubt yet.
func TestCopiedSurvivorDuringReplay(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		c.add(c.Client(), 5)
		c.keepOnly(2)
		c.restartWithoutQuorum(2, true)
		c.Kill(1)
		defer vfs.Intercept(c.Dir(1), func(op vfs.Op) (func(), error) {
			if op.Kind == vfs.KindRead && strings.Contains(op.Path, "/journal") {
				vtime.Elapse(2 * time.Second)
			}
			return nil, nil
		})()
		c.Restart(1)
		if s := c.Replica(1).Status().State; !strings.HasPrefix(s, "restoring") {
			t.Fatalf("r1 is %s", s)
		}
		change := c.forced(3)
		change.Absent = []int{4}
		c.wantRefusal(change, "--absent: r1")
	})
}

// A change file is refused if survivors have lost their state since it was signed.
//
//make:test-long
//make:test-virtual copy
func TestSurvivorsLoseStateBeforeSubmission(t *testing.T) {
	for name, lose := range map[string]func(cluster){
		"copy": func(c cluster) { c.restartWithoutQuorum(2, true) },
		"disk": func(c cluster) { c.LoseDisk(2); c.Restart(2); vtime.Elapse(time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, c cluster) {
				c.add(c.Client(), 5)
				c.keepOnly(2)
				change := c.forced(3)
				change.Absent = []int{4}
				manager, _ := c.sign(change)
				lose(c)
				if _, err := manager.Submit(t.Context(), changeFile); !strings.Contains(fmt.Sprint(err), " lost ") {
					t.Errorf("%v, want a refusal that names the loss", err)
				}
				c.wantFirstEpoch(1, 2)
			})
		})
	}
}

// A copy is no obstacle if the next epoch has a quorum without it and the absent replica. It cannot vote for an
// ordinary change either, so it does not count towards a quorum of the ending epoch.
//
//make:test-long
func TestCopiedSurvivorBesideAQuorum(t *testing.T) {
	for _, survivors := range []int{1, 4} {
		t.Run(fmt.Sprint(survivors, " survivors"), func(t *testing.T) {
			run(t, func(t *testing.T, c cluster) {
				kept := c.add(c.Client(), 5)
				c.keepOnly(survivors)
				c.restartWithoutQuorum(survivors, true)
				change := c.forced(c.IDs()[survivors:5]...)
				change.Absent = []int{6}
				c.succeeds(c.forceNow(change))
				vtime.Elapse(time.Minute)
				c.wantOrdered(1, kept)
			}, primetest.WithSize(1, 1), primetest.WithReplicasSubmit())
		})
	}
}

// A survivor with an empty log also asks its peers, but needs no answer from an absent one.
//
//make:test-long
func TestEmptyLogWithAnAbsentReplica(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		kept := c.add(c.Client(), 5)
		c.crashWhileEntering()
		c.restartWithoutQuorum(2, false)
		change := c.forced(3)
		change.Absent = []int{4}
		manager, d := c.sign(change)
		c.succeeds(manager.Submit(t.Context(), changeFile))
		c.startSpare(3, d)
		c.wantOrdered(1, kept)
	}, primetest.WithReplicasSubmit())
}
