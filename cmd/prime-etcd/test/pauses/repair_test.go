package pauses

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
)

// misspelling is a store with a bug: it changes one value.
type misspelling struct{ *store.Store }

func (s misspelling) Deliver(batch []app.Record) [][]byte {
	for i := range batch {
		batch[i].Payload = bytes.ReplaceAll(batch[i].Payload, []byte("right"), []byte("wrong"))
	}
	return s.Store.Deliver(batch)
}

var everyWrite = flag.Bool("every-write", false, "TestRepair: cut the power at each write of each replica in turn")

// TestRepair follows docs/operate/recover-cluster.md after r2 and r4 have stored another value than r1 and r3.
// One replica
// loses power at one write to its data directory. The last run for each replica has too few writes, and so no fault.
func TestRepair(t *testing.T) {
	step := 50
	if *everyWrite {
		step = 1
	}
	for id := 1; id <= 4; id++ {
		t.Run(fmt.Sprint("r", id), func(t *testing.T) {
			for write, hit := step, true; hit; write += step {
				hit = false
				t.Run(fmt.Sprint(write), func(t *testing.T) {
					betweenSites(t, 10*time.Millisecond, func(s *site) {
						s.diverge()
						outage := s.planOutage(id, write)
						outage.repair()
						if hit = outage.cancel(); !hit && write == step {
							t.Errorf("r%d has written fewer than %d times, so no fault was injected", id, write)
						}
						s.checkRepaired()
					})
				})
			}
		})
	}
}

func (s *site) backup() error {
	_, err := s.manager.Backup(s.ctx, root+"/backup", manage.BackupOptions{Key: s.fronts[0].key})
	return err
}

// diverge splits the states 2:2, and stops all replicas and frontends.
func (s *site) diverge() {
	for _, r := range []*replica{&s.replicas[1], &s.replicas[3]} {
		r.stop()
		r.faulty = true
		s.start(r)
		s.awaitReplicas()
	}
	_, err := s.client(s.fronts[0]).Put(s.ctx, "key", "right")
	s.check(err)
	if err := s.backup(); err == nil || !s.replicas[0].Status().Votes.Differ {
		s.t.Fatalf("the backup of differing states: %v", err)
	}
	for i := range s.replicas {
		s.replicas[i].stop()
		s.replicas[i].faulty = false
	}
	s.fronts[0].stop()
	s.fronts[1].stop()
}

func (s *site) checkRepaired() {
	s.awaitReplicas()
	s.serve(&s.fronts[0])
	s.putLoad(1, 0, time.Second)
	s.check(s.backup())
	<-time.After(5 * time.Second)
	s.awaitReplicas() // a quorum would have overruled a replica that has kept its state
	got, err := s.client(s.fronts[0]).Get(s.ctx, "key")
	if s.check(err); string(got.Kvs[0].Value) != "right" || got.Kvs[0].Version != 1 {
		s.t.Errorf("after the repair: %v", got.Kvs)
	}
}

// outage is a site at which one replica will lose power once.
type outage struct {
	*site
	victim *replica
	own    *memfs.FS    // the victim's disk
	left   atomic.Int64 // writes until the power fails
	down   atomic.Bool  // the power has failed, and the victim has not been restarted
}

// planOutage gives a stopped replica a disk of its own, which loses its unsynced changes at the given write.
func (s *site) planOutage(id, write int) *outage {
	o := &outage{site: s, victim: &s.replicas[id-1], own: s.disk.Clone()}
	o.own.SyncAll()
	o.left.Store(int64(write))
	o.own.SetHook(func(op memfs.Op) error {
		if op.Kind.Mutates() && o.left.Add(-1) == 0 {
			o.own.PowerLoss(rand.New(rand.NewPCG(1, uint64(write))))
			o.down.Store(true)
		}
		return nil
	})
	s.t.Cleanup(vfs.Mount(o.victim.dir, o.own))
	return o
}

// cancel prevents a later power loss, and reports whether there has been one.
func (o *outage) cancel() bool {
	o.own.SetHook(nil)
	hit := o.left.Swap(0) <= 0
	o.restartVictim()
	return hit
}

// restartVictim restarts the victim if it has lost power.
func (o *outage) restartVictim() {
	if o.down.Swap(false) {
		o.victim.stop()
		o.own.Restart()
		o.site.start(o.victim)
	}
}

// start starts a replica, and repeats that if the power fails meanwhile.
func (o *outage) start(r *replica) {
	if err := o.tryStart(r); r != o.victim || !o.down.Load() {
		o.check(err)
	}
	o.restartVictim()
}

// until is wait.Until with a service manager.
func (o *outage) until(what string, condition func() bool) {
	wait.Until(o.t, what, func() bool {
		o.restartVictim()
		return condition()
	})
}

// command repeats an operator's command until it succeeds.
func (o *outage) command(run func() (*manage.Result, error)) (result *manage.Result) {
	wait.For(o.t, func() (err error) {
		var done atomic.Bool
		go func() {
			defer done.Store(true)
			if result, err = run(); err != nil {
				o.log.Info("the command failed", "error", err)
			}
		}()
		o.until("the command ends", done.Load)
		return err
	})
	return result
}

// repair runs steps 5 to 7 of the procedure. It signs the change first, so that it can submit the same one again.
func (o *outage) repair() {
	o.start(&o.replicas[0])
	o.start(&o.replicas[1])
	o.manager.Confirm = func(_ string, plan manage.Plan) error {
		if len(plan.Next.Replicas) < len(o.replicas) {
			return errors.New("the plan removes a survivor that is restarting")
		}
		return nil
	}
	o.elapse(10 * time.Second)
	change := manage.Change{Survivors: true, From: 1, Absent: []int{3, 4}, Out: root + "/change.json"}
	o.command(func() (*manage.Result, error) { return o.manager.Reconfigure(o.ctx, change, o.operator) })
	o.cluster = o.command(func() (*manage.Result, error) { return o.manager.Submit(o.ctx, change.Out) }).Next
	for _, r := range []*replica{&o.replicas[2], &o.replicas[3]} {
		o.start(r)
		o.until(r.dir+" enters the epoch", func() bool { return r.Status().Epoch == o.cluster.Epoch })
	}
	o.elapse(10 * time.Second) // the replicas install the chosen state
}

func (o *outage) elapse(d time.Duration) {
	end := time.Now().Add(d)
	o.until("time passes", func() bool { return time.Now().After(end) })
}
