package soak

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sim/check"
	"github.com/primebft/prime/internal/sim/cluster"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/storage/file"
)

// replica is the checker's record of a machine. It implements cluster.Mode.
type replica struct {
	*cluster.Machine
	cluster.NoHooks
	sim *simulation

	pending     map[check.UpdateKey]*pendingUpdate // accepted and not executed
	lacking     time.Duration                      // for how long it has needed a checkpoint while a quorum was present
	recovery    time.Duration                      // how much of that it may spend recovering
	congestedAt clock.Instant                      // its last input, if its WAL was congested then; otherwise 0
	congested   time.Duration                      // for how long the WAL has been congested
}

// start starts a process with the contents of the disk.
func (r *replica) start() error {
	s := r.sim
	r.StartProcess(driver.SmallQueues)
	process, err := r.NewReplica(s.epoch, s.keys[r.Number.Index()], r)
	if err != nil {
		return err
	}
	if r.Byzantine() {
		return process.Attack(400)
	}
	o := file.Options{SegmentBytes: max(64<<10, s.plan.log/32), Disk: r.Disk, MaxBytes: s.plan.log, Salt: uint32(r.Number)}
	if err = process.Recover(r.Number.String(), o, r.Stats.Stops > 0); err == nil {
		process.Resume()
	}
	return err
}

// restart starts a stopped replica, which must always succeed.
func (r *replica) restart(powerLoss bool) {
	if r.Up() {
		return
	}
	r.Reboot(powerLoss)
	if err := r.start(); err != nil {
		r.sim.Fatalf("%s cannot restart: %v", r.Number, err)
		return
	}
	r.sim.changed()
	r.Replica.Arm()
}

func (r *replica) Crash(d time.Duration) {
	powerLoss := r.sim.Rand.IntN(2) == 0
	r.Stop()
	r.sim.After(d, func() { r.restart(powerLoss) })
}

func (r *replica) OnStop() {
	r.congestedAt, r.congested = 0, 0
	clear(r.pending) // their outcome is unknown
	r.sim.changed()
}

func (r *replica) OnImpaired(d time.Duration) {
	r.congestedAt = 0
	for _, u := range r.pending {
		u.allowed += d + grace // no other replica returns these results
	}
}

func (r *replica) OnRepaired() { r.sim.changed() }
