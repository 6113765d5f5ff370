package epochs

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// In a quarter of the runs, machines are restored from backups that were made while their replicas ran. Such a replica
// has its key, but has lost its later votes: see host.Memory.

// backup is a copy of a data directory.
type backup struct {
	log         map[string][]byte
	checkpoints driver.CheckpointStore
	running     *epoch
	dir         dataDir
	keys        int
}

// backUpOrRestore backs a random machine up, or restores its backup.
func (s *simulation) backUpOrRestore(rng *rand.Rand) {
	m := s.newest.machines[rng.IntN(len(s.newest.machines))]
	switch r := m.replica; {
	case m.Byzantine() || m.ephemeral():
	case m.backup != nil && m.backup.running == m.running && rng.IntN(2) == 0:
		s.restore(m, kernel.Span(rng, 0, 200*time.Millisecond))
	case r != nil && !r.Passive && m.running == s.newest:
		m.backup = &backup{log: m.Disk.Copy(walDir(m.running)), checkpoints: slices.Clone(m.Checkpoints),
			running: m.running, keys: len(m.keys), dir: m.dir.backUp()}
	}
}

// walDir returns the directory of an epoch's WAL.
func walDir(e *epoch) string { return fmt.Sprintf("journal-%d", e.Cluster.Epoch) }

// restore gives a machine a new disk with its backup.
func (s *simulation) restore(m *machine, duration time.Duration) {
	b := m.backup
	if !s.mayLose(m) || b.keys != len(m.keys) {
		return
	}
	s.Logf("%s is restored from an older copy of its disk", m)
	s.report.Restored++
	m.Stop()
	s.wipe(m)
	m.Disk.Replace(walDir(b.running), b.log)
	m.Checkpoints, m.running, m.dir = slices.Clone(b.checkpoints), b.running, b.dir.backUp()
	m.dir.admitted, m.dir.copied = true, !s.options.Amnesia
	s.After(duration, func() { s.restart(m) })
}

// unmountWAL restarts a machine without the disk of its WAL, and later again with it.
func (s *simulation) unmountWAL(m *machine, duration time.Duration) {
	if r := m.replica; r == nil || r.Passive || m.ephemeral() || !s.mayLose(m) {
		return
	}
	s.Logf("%s starts without its log disk, which appears after %v", m, duration)
	log := walDir(m.running)
	m.Stop()
	m.Reboot(true)
	m.dir.unmounted = m.Disk.Copy(log)
	m.Disk.Replace(log, nil)
	s.restart(m)
	disk := m.Disk
	s.After(duration, func() {
		if m.Disk != disk {
			return // the disk was replaced
		}
		m.Stop()
		m.Disk.Replace(log, m.dir.unmounted)
		m.dir.unmounted = nil
		s.restart(m)
	})
}
