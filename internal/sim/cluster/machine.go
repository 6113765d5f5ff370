package cluster

import (
	"fmt"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/memfs"
)

// Machine is a computer that runs one replica at a time.
type Machine struct {
	Cluster *Cluster
	Number  group.ID    // its address in the network
	Node    config.Node // its node.toml
	Replica *Replica    // the current or last one; nil if none has run
	App     driver.HashApp
	// NewApp, if set, returns the application of each process. That may lag or diverge, so the mode checks its state.
	NewApp func(config.Queues) *driver.Application

	Disk        *memfs.Disk
	Checkpoints driver.CheckpointStore
	Commit      time.Duration // longest time for a WAL commit
	Snapshot    time.Duration // longest time to write a checkpoint
	FailOneIn   int           // one in so many checkpoints fails; 0: none
	Skew        time.Duration // error of the wall clock
	Cores       int           // speed in the model of package cpu; 0: inputs are handled at once, without that model

	Attacks     []string // not nil if the machine is Byzantine
	CorrectFrom uint32   // the machine was Byzantine in earlier epochs
	Forgetful   *Epoch   // in which it may contradict messages that it has forgotten; usually nil

	Stats Stats

	delivery       *driver.Application // App behind the production delivery logic
	suspendedUntil clock.Instant
	impairedUntil  clock.Instant
}

// Stats count the work of a machine.
type Stats struct {
	Stops         int
	Replays       int           // of the WAL
	Images        int           // replays that began with a snapshot of the protocol state
	Checkpoints   int           // written
	Truncations   int           // of the WAL
	SlowestCommit time.Duration // the highest Machine.Commit that the current process has used
}

// AddMachine adds a machine, whose disk draws its faults from the random stream diskStreams plus its number.
func (c *Cluster) AddMachine(node config.Node, commit, snapshot time.Duration, diskStreams uint64) *Machine {
	m := &Machine{Cluster: c, Number: group.FromIndex(len(c.Machines)), Node: node, Commit: commit, Snapshot: snapshot}
	m.Disk = memfs.NewDisk(Stream(c.Seed, diskStreams+uint64(m.Number)))
	c.Machines = append(c.Machines, m)
	return m
}

// Byzantine reports whether the adversary controls the machine now.
func (m *Machine) Byzantine() bool { return m.Attacks != nil }

// ByzantineIn reports whether the adversary has the machine's key of an epoch.
func (m *Machine) ByzantineIn(e *Epoch) bool { return m.Byzantine() || e.Cluster.Epoch < m.CorrectFrom }

// Up reports whether the machine runs a replica.
func (m *Machine) Up() bool { return m.Replica != nil && !m.Replica.Ended }

// Available reports whether the machine is up, and neither suspended nor in an outage.
func (m *Machine) Available() bool { return m.Up() && m.impairedUntil <= m.Cluster.Now }

// Calendar is the time on the machine's wall clock, in Unix nanoseconds.
func (m *Machine) Calendar() int64 { return m.Cluster.Calendar() + int64(m.Skew) }

// StartProcess begins a process with an empty application. NewReplica follows, once for each epoch.
func (m *Machine) StartProcess(q config.Queues) {
	m.App, m.Stats.SlowestCommit = driver.HashApp{}, 0
	m.delivery = driver.NewApplication(&m.App, q)
	if m.NewApp != nil {
		m.delivery = m.NewApp(q)
	}
}

// Stop ends the replica at once, if one is running.
func (m *Machine) Stop() {
	if m.Up() {
		m.Replica.End()
		m.suspendedUntil, m.impairedUntil = 0, 0
		m.Stats.Stops++
		m.Replica.mode.OnStop()
	}
}

// Reboot makes the disk of a stopped machine usable again. A power loss drops or tears its unsynced writes.
func (m *Machine) Reboot(powerLoss bool) {
	if powerLoss {
		m.Disk.PowerOff()
	}
	m.Disk.Restart()
	m.Disk.SetRoom(-1)
}

func (m *Machine) String() string { return fmt.Sprintf("machine %d", m.Number) }

// Status describes the machine in one line.
func (m *Machine) Status() string {
	r := m.Replica
	switch {
	case !m.Up() || r.Host == nil:
		return fmt.Sprintf("%s: down", m)
	case m.Byzantine():
		return fmt.Sprintf("%s: %s, Byzantine %s", m, r, m.Attacks)
	}
	s := r.Host.Core().Status()
	return fmt.Sprintf("%s: %s, view=%d installed=%v executed=%d ordered=%d proposed=%d target=%d stable=%d "+
		"fetching=%v passive=%v available=%v congested=%v peers=%s ending=%+v monitoring=%+v", m, r, s.View, s.Installed,
		s.Executed, s.Ordered, s.Proposed, s.Target, s.Stable, r.Lacks != nil, r.Passive, m.Available(),
		r.Host.Congested(), r.Peers(), r.Host.Ending(), s.Judgement)
}
