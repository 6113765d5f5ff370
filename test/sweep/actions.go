package sweep

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
)

// action is one step of the swarm. Its choices may depend only on swarm.rng and on earlier choices, so that the seed
// fixes the sequence. One that takes a replica's state must require swarm.hasSpare, and mark the replica as weak. A
// fault that ends by itself runs in swarm.overlap.
type action struct {
	name     string
	run      func(*swarm)
	possible func(*swarm) bool // nil: always
	alone    bool              // the swarm adds no power loss
	long     bool              // it counts as two actions
}

var actions = []action{
	{name: "setting", run: func(s *swarm) { s.changeSetting(80000 + len(s.steps)) }},
	{name: "burst", run: (*swarm).burst},
	{name: "kill", run: (*swarm).kill, possible: (*swarm).mayRestart},
	{name: "blackout", run: (*swarm).blackout, possible: func(s *swarm) bool { return !s.application.volatile() }},
	{name: "partition", run: (*swarm).partition},
	{name: "slow-call", run: (*swarm).slowCall},
	{name: "disconnect", run: (*swarm).disconnect, possible: func(s *swarm) bool { return s.application.separate }},
	{name: "lose-application", run: (*swarm).loseApplication, possible: func(s *swarm) bool {
		return s.application.stores && s.application.Way != app.NoWay && s.hasSpare()
	}},
	{name: "absence", run: (*swarm).absence, possible: func(s *swarm) bool { return s.asleep != nil || s.hasSpare() }},
	{name: "recover", run: (*swarm).recover, possible: (*swarm).hasSpare},
	{name: "wipe", run: (*swarm).wipe, possible: (*swarm).hasSpare},
	{name: "replace", run: (*swarm).replace, possible: func(s *swarm) bool { return s.hasSpare() && !s.replaced }},
	{name: "resize", run: (*swarm).resize, alone: true},
	{name: "backup", run: (*swarm).backup, possible: func(s *swarm) bool {
		return s.application.Way == app.EnginesWay
	}},
	{name: "force", run: (*swarm).force, alone: true, possible: func(s *swarm) bool {
		return lacksForce(nil, s.application) == ""
	}},
	{name: "obstruct-change", run: (*swarm).obstructChange, alone: true, long: true},
	{name: "obstruct-rotation", run: (*swarm).obstructRotation, alone: true, long: true,
		possible: func(s *swarm) bool { return len(s.unrotated()) > 0 }},
}

func (s *swarm) changeSetting(sessions int) {
	s.apply(config.Edits{Settings: []string{fmt.Sprint("limits.sessions=", sessions)}},
		func(c config.Cluster) bool { return c.Limits.Sessions == sessions })
}

// burst orders more ordinals than the replicas keep for a peer.
func (s *swarm) burst() {
	for range beyondHistory {
		s.submit()
	}
}

// mayRestart reports whether any replica can restart. The state of a volatile application ends with its process.
func (s *swarm) mayRestart() bool { return !s.application.volatile() || s.hasSpare() }

func (s *swarm) kill() {
	m := s.target(s.members)
	s.weak[m] = s.weak[m] || s.application.volatile()
	m.kill()
}

func (s *swarm) blackout() {
	rng := s.childRandom()
	for _, m := range s.members {
		m.losePower(rng)
	}
}

func (s *swarm) partition() {
	d := s.span(4 * time.Second)
	s.target(s.replicas()).partition(d)
	s.overlap.Go(func() { time.Sleep(d) })
}

// slowCall delays the calls of one kind at one application for some seconds.
func (s *swarm) slowCall() {
	kinds := []call{callOpen, callApply, callInstall, callSnapshot}
	m, kind, d := s.target(s.members), kinds[s.rng.IntN(len(kinds))], s.span(5*time.Second)
	s.detail("in " + string(kind))
	m.gate.hold(kind)
	s.overlap.Go(func() { time.Sleep(d); m.gate.open() })
}

// disconnect breaks the connection of an application, or kills its process.
func (s *swarm) disconnect() {
	m, kills := s.target(s.replicas()), s.rng.IntN(2) == 0
	if p := m.separate(); p != nil && kills {
		p.kill()
	} else if p != nil {
		p.disconnect()
	}
}

// loseApplication restarts a replica with an empty application, and an intact data directory.
func (s *swarm) loseApplication() {
	m := s.target(s.sound())
	s.weak[m] = true
	m.stop()
	m.appDisk.Clear()
	m.start()
}

// absence stops a replica until the next absence or check.
func (s *swarm) absence() {
	if s.asleep != nil {
		s.wake()
		return
	}
	s.asleep = s.target(s.sound())
	s.asleep.stop()
}

func (s *swarm) wake() {
	m := s.asleep
	s.note("start " + m.name)
	s.asleep, s.weak[m] = nil, true
	m.start()
}

// loseState stops a replica, takes its state, and starts it. That justifies one key rotation.
func (s *swarm) loseState(how func(*machine)) { s.loseStateAt(s.target(s.sound()), how) }

func (s *swarm) loseStateAt(m *machine, how func(*machine)) {
	s.rotated[m.id] = true
	m.stop()
	m.mayLose.Store(true)
	s.weak[m] = true
	s.losses++
	how(m)
	m.start()
}

func (s *swarm) recover() { s.loseState(func(m *machine) { m.command = m.forget }) }

func (s *swarm) wipe() {
	s.loseState(func(m *machine) {
		time.Sleep(300 * time.Millisecond) // a power loss must not interrupt the installation
		m.install(s.archives[m])
	})
}

func (s *swarm) backup() {
	file := fmt.Sprint(operatorRoot, "/backup-", len(s.steps))
	s.operate("the backup", func(ctx context.Context) error {
		manager := s.manager
		manager.Timeout = 20 * time.Second
		_, err := manager.Backup(ctx, file, manage.BackupOptions{Key: s.clientKey})
		return err
	})
}

// newMachine returns a new machine for a replica, and its entry for cluster.toml.
func (s *swarm) newMachine(id int) (*machine, config.Replica) {
	s.addMachine(fmt.Sprint("m", len(s.machines)+1), id)
	m := s.machines[len(s.machines)-1]
	s.detail(fmt.Sprintf("%s=r%d", m.name, id))
	r, _, err := config.Keygen(filepath.Join(operatorRoot, s.name(m.name)), m.replica())
	s.must(err)
	return m, r
}

// enter starts new machines with the operator's configuration.
func (s *swarm) enter(added ...*machine) {
	for _, m := range added {
		m.install(s.join(m, s.current()))
		s.weak[m] = true
	}
	s.saveKeys(added...)
	startAll(added...)
}

func (s *swarm) replace() {
	old := s.target(s.sound())
	m, r := s.newMachine(old.id)
	s.replaced = true
	old.removed.Store(true)
	s.apply(config.Edits{Replace: []config.Replica{r}}, func(c config.Cluster) bool {
		member, _ := c.Replica(r.ID)
		return member.PeerAddress == r.PeerAddress
	})
	s.members[m.id-1] = m
	s.enter(m)
	old.stop()
}

// resize adds two replicas to four, or removes them. Each member first learns the current members.
func (s *swarm) resize() {
	s.check()
	s.startLoad(4)
	hasSize := func(n int) func(config.Cluster) bool {
		return func(c config.Cluster) bool { return len(c.Replicas) == n }
	}
	if len(s.replicas()) < grownSize {
		s.note("grow")
		fifth, r5 := s.newMachine(5)
		sixth, r6 := s.newMachine(6)
		s.apply(config.Edits{Settings: []string{"k=1"}, Add: []config.Replica{r5, r6}}, hasSize(grownSize))
		s.members, s.operation.size = slices.Insert(s.members, 4, fifth, sixth), grownSize
		s.enter(fifth, sixth)
		return
	}
	s.note("shrink")
	old := slices.Clone(s.replicas()[4:])
	for _, m := range old {
		m.removed.Store(true)
	}
	s.apply(config.Edits{Settings: []string{"k=0"}, Remove: []int{5, 6}}, hasSize(4))
	s.members, s.operation.size = slices.Delete(s.members, 4, grownSize), 4
	s.check()
	stopAll(old...)
}

// force loses half of the replicas. Each is replaced, or returns with its data after the forced change.
func (s *swarm) force() {
	if s.replaced {
		s.check()
		s.note("force")
	}
	survivors := s.sound()
	s.rng.Shuffle(len(survivors), func(i, j int) { survivors[i], survivors[j] = survivors[j], survivors[i] })
	survivors = survivors[:len(s.replicas())/2]
	s.detail("from " + survivors[0].name)
	if s.rng.IntN(2) == 0 { // the survivors will differ
		s.detail("after a kill")
		s.target(survivors).kill()
		time.Sleep(s.span(150 * time.Millisecond))
	}
	change := manage.Change{From: survivors[0].id}
	added, absent := s.loseAllBut(survivors, &change)
	var executed uint64
	survivors[0].awaitStatus("the survivor's start", func(s *prime.Status) bool { executed = s.Executed; return true })
	s.removeChangeFiles()
	plan := s.prepareForcedKeeping(change, executed)
	if plan.Next.Epoch > s.epoch+s.losses {
		s.fatalf("the forced change begins epoch %d, although %d changes and %d losses precede it", plan.Next.Epoch,
			s.epoch-2, s.losses)
	}
	s.epoch, s.losses = plan.Next.Epoch, s.losses-(plan.Next.Epoch-s.epoch)
	if len(plan.Survivors.Vouched) == 1 && s.application.Way == app.OwnWay { // a transfer needs f+1 copies
		s.sole = survivors[0]
	}
	s.commitDuringPowerLoss()
	s.enter(added...)
	s.startAbsent(absent...)
	s.check()
}

func (s *swarm) removeChangeFiles() {
	for _, file := range []string{changeFile, strings.TrimSuffix(changeFile, "json") + "public.json"} {
		s.must(vfs.RemoveAll(file))
	}
}

// loseAllBut kills the other replicas, and enters them in a change as replaced or absent.
func (s *swarm) loseAllBut(survivors []*machine, change *manage.Change) (added, absent []*machine) {
	survives := func(m *machine) bool { return slices.Contains(survivors, m) }
	lost := slices.DeleteFunc(slices.Clone(s.replicas()), survives)
	for _, m := range lost {
		m.kill()
	}
	stopAll(lost...)
	s.asleep = nil
	for _, old := range lost {
		if s.rng.IntN(3) == 0 && !s.weak[old] {
			s.detail("without " + old.name)
			absent, change.Absent = append(absent, old), append(change.Absent, old.id)
			continue
		}
		m, r := s.newMachine(old.id)
		added, change.Replace, s.members[m.id-1] = append(added, m), append(change.Replace, r), m
	}
	return added, absent
}

// commitDuringPowerLoss submits the prepared change. In half of the cases, a member loses power meanwhile.
func (s *swarm) commitDuringPowerLoss() {
	const within = 50 * time.Millisecond
	if s.rng.IntN(2) == 0 {
		m := s.pick(s.members)
		s.detail("with a power loss of " + m.name)
		time.AfterFunc(s.span(within), func() { m.losePower(nil) })
	}
	s.commit()
	time.Sleep(within)
}
