package epochs

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/sim/cluster"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// In a quarter of all dynasties machines lose their disks and are put back from copies that were made while their
// replicas ran. Such a replica has its key, and has forgotten the votes since: see host.Memory.

// backup is what a copy of a machine's folder has.
type backup struct {
	log     map[string][]byte
	states  driver.CheckpointStore
	running *reign
	begun   []*reign
	wants   []*reign
	ending  host.Ended
	marked  uint32
	newest  *driver.Checkpoint
	keys    int
}

// drawBackups begins to copy folders, and to put copies back, if this is a dynasty in which that happens. What else is
// drawn does not depend on it.
func (y *dynasty) drawBackups() {
	if y.Seed%4 == 2 && y.anew == nil && !y.plan.bare {
		y.copies(cluster.Stream(y.Seed, 25))
	}
}

// copies has a machine copied, or put back from an earlier copy, again and again until the storm is over.
func (y *dynasty) copies(rng *rand.Rand) {
	if !y.FaultPhase() {
		return
	}
	y.After(kernel.Span(rng, 0, y.plan.trouble/4), func() { y.copies(rng) })
	s := y.newest.sites[rng.IntN(len(y.newest.sites))]
	switch t := s.term; {
	case s.Byzantine() || s.ephemeral():
	case s.copy != nil && s.copy.running == s.running && rng.IntN(2) == 0:
		y.putBack(s, kernel.Span(rng, 0, 200*time.Millisecond))
	case t != nil && !t.Passive && s.running == y.newest:
		s.copy = &backup{log: s.Disk.Copy(journalOf(s.running)), states: slices.Clone(s.Checkpoints),
			running: s.running, begun: append([]*reign(nil), s.begun...), wants: append([]*reign(nil), s.wants...),
			ending: s.ending, marked: s.marked, newest: s.newest, keys: len(s.keys)}
	}
}

// journalOf is the folder of the log of an epoch.
func journalOf(r *reign) string { return fmt.Sprintf("journal-%d", r.Cluster.Epoch) }

// putBack gives a machine a new disk with an older copy of its folder.
func (y *dynasty) putBack(s *site, long time.Duration) {
	b := s.copy
	if !y.mayLose(s) || b.keys != len(s.keys) {
		return
	}
	y.Logf("%s is restored from an older copy of its disk", s)
	y.report.Restored++
	s.Stop()
	y.wipe(s)
	s.Disk.Replace(journalOf(b.running), b.log)
	s.Checkpoints, s.running, s.begun, s.wants = slices.Clone(b.states), b.running, b.begun, b.wants
	s.admitted = true
	s.ending, s.marked, s.newest, s.copied = b.ending, b.marked, b.newest, !y.options.Amnesia
	y.After(long, func() { y.start(s) })
}

// mislays lets a machine start without the disk that has its log, and has people start it again when that is there.
func (y *dynasty) mislays(s *site, long time.Duration) {
	if t := s.term; t == nil || t.Passive || s.ephemeral() || !y.mayLose(s) {
		return
	}
	y.Logf("%s starts without its log disk, which appears after %v", s, long)
	y.report.Mislaid++
	log := journalOf(s.running)
	s.Stop()
	s.Reboot(true)
	s.late = s.Disk.Copy(log)
	s.Disk.Replace(log, nil)
	y.start(s)
	disk := s.Disk
	y.After(long, func() {
		if s.Disk != disk {
			return // it has another one
		}
		s.Stop()
		s.Disk.Replace(log, s.late)
		s.late = nil
		y.start(s)
	})
}
