package sweep

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/manage"
)

// moment is when an obstacle begins.
type moment string

const (
	beforeVote moment = "before the vote"
	duringVote moment = "during the vote"
	afterVote  moment = "after the vote"
)

// voteTime is about how long the votes and the end of an epoch take if no replica has to wait.
const voteTime = 3 * time.Millisecond

// obstruction is an obstacle at some replicas, during one change or key rotation.
type obstruction struct {
	*swarm
	*obstacle
	moment   moment
	subjects []*machine // in the order of their IDs
	spare    int        // the voters that a quorum can do without
	epoch    uint32     // that runs at the start

	causes, remedies []func()
	once             sync.Once
	begun            chan struct{} // closed when all subjects have the obstacle
}

// newObstruction chooses an obstacle, its moment, and its subjects among the voters of a cluster that has converged.
func (s *swarm) newObstruction(voters []*machine, suits func(*obstacle) bool) *obstruction {
	possible := slices.DeleteFunc(slices.Clone(obstacles), func(o *obstacle) bool {
		return o.possible != nil && !o.possible(s.cluster) || !suits(o)
	})
	o := &obstruction{swarm: s, obstacle: possible[s.rng.IntN(len(possible))], epoch: s.epoch,
		moment: []moment{beforeVote, duringVote, afterVote}[s.rng.IntN(3)], begun: make(chan struct{}),
		spare: len(voters) - s.operation.group().Quorum()}
	count := 1 + s.rng.IntN(len(voters))
	serves := o.effect == keepsServing || o.effect == refusesEpoch
	if !serves && o.moment != afterVote || o.effect != keepsServing && s.application.volatile() || s.rng.IntN(3) == 0 {
		count = 1
	}
	chosen, text := s.rng.Perm(len(voters))[:count], o.name+" at"
	slices.Sort(chosen)
	for _, i := range chosen {
		o.subjects, text = append(o.subjects, voters[i]), text+" "+voters[i].name
	}
	s.detail(text + " " + string(o.moment))
	for _, m := range o.subjects {
		cause, remedy := o.stepsAt(m)
		o.causes, o.remedies = append(o.causes, cause), append(o.remedies, remedy)
	}
	return o
}

// begin creates the obstacle. Only its first call has an effect.
func (o *obstruction) begin() {
	o.once.Do(func() {
		o.log.Info("SWARM: the obstacle begins")
		if o.effect == mayExit || o.effect == refusesEpoch && o.moment != beforeVote {
			o.allowExits()
		}
		together(o.causes)
		close(o.begun)
	})
}

func (o *obstruction) allowExits() {
	for _, m := range o.subjects {
		m.expectRefusal()
	}
}

// remedy removes the obstacle.
func (o *obstruction) remedy() {
	o.note("remedy")
	together(o.remedies)
}

// finish checks the cluster after the remedy. From then on, no process may end with an error.
func (o *obstruction) finish() {
	o.check()
	for _, m := range o.subjects {
		if err := m.lastRefusal(); err != nil && !strings.Contains(err.Error(), o.reason) {
			o.fatalf("%s has ended without naming the cause %q: %v", m.name, o.reason, err)
		}
		m.expectRefusal()()
	}
}

func together(steps []func()) {
	var all sync.WaitGroup
	for _, step := range steps {
		all.Go(step)
	}
	all.Wait()
}

// obstructChange submits a change that some replicas cannot carry out.
func (s *swarm) obstructChange() {
	s.check()
	s.note("change")
	o := s.newObstruction(s.replicas(), func(*obstacle) bool { return true })
	setting := fmt.Sprint("limits.sessions=", 80000+len(s.steps))
	if o.setting != nil {
		setting = o.setting(s)
	}
	leavesOut, crashes, delay := s.rng.IntN(2) == 0, s.rng.IntN(2) == 0, s.span(voteTime)
	s.removeChangeFiles()
	s.prepare(manage.Change{Edits: config.Edits{Settings: []string{setting}}})
	err := o.submitChange(delay)
	if o.moment == beforeVote || o.moment == duringVote && err != nil && strings.Contains(err.Error(), unchangedText) {
		o.checkRefusal(err)
		if leavesOut && len(o.subjects) <= o.spare {
			o.proceedWithout()
		} else {
			o.repeatAfterRemedy()
		}
	} else {
		o.awaitOutcome(nil)
		if crashes && !s.application.volatile() {
			s.note("power loss of " + o.subjects[0].name)
			o.subjects[0].losePower(nil)
		}
		o.remedy()
		s.commit() // the operator's files follow
	}
	o.finish()
}

// submitChange submits the prepared change once, and begins the obstacle at its moment.
func (o *obstruction) submitChange(delay time.Duration) error {
	if o.moment == beforeVote {
		o.begin()
		if o.effect == refusesEpoch {
			o.settleUnchanged("with the obstacle")
		}
	}
	o.startLoad(3)
	manager, votes := o.manager, 0
	manager.Progress = func(p manage.Progress) {
		if !strings.Contains(p.Text, "voted for the change") {
			return
		}
		votes++
		if votes == 1 && o.moment == duringVote { // the first replica votes before the others are asked
			time.AfterFunc(delay, o.begin)
		} else if votes == len(o.replicas()) && o.moment == afterVote {
			o.begin()
		}
	}
	_, err := manager.Submit(context.Background(), changeFile)
	o.log.Info("SWEEP: the obstructed change", "error", err)
	if o.moment == duringVote && votes == 0 || o.moment == afterVote && votes < len(o.replicas()) {
		o.fatalf("the change has failed before the obstacle began: %v", err)
	}
	<-o.begun
	// Only a replica that has stopped may have dropped the change.
	stops := o.moment != beforeVote && (o.effect == mayExit || o.effect == refusesEpoch)
	if stops && isUnconfirmed(err) && o.neverCommitted() {
		o.note("repeat the unconfirmed change")
		_, err = o.manager.Submit(context.Background(), changeFile)
	}
	return err
}

// isUnconfirmed reports whether the command could not learn the outcome, because too few replicas responded.
func isUnconfirmed(err error) bool {
	if !errors.Is(err, manage.ErrPending) {
		return false
	}
	text := err.Error()
	return strings.Contains(text, "no replica confirmed the change") || strings.Contains(text, "whether it took effect")
}

// neverCommitted reports whether all replicas still order in the old epoch, as after a restart of all of them just before
// the change was submitted. The command's error tells the operator to check that.
func (o *obstruction) neverCommitted() bool {
	time.Sleep(20 * time.Second)
	return !slices.ContainsFunc(o.replicas(), func(m *machine) bool {
		u := m.up()
		return u == nil || u.replica.Status().Epoch != o.epoch || u.replica.Status().Health.Condition != "ok"
	})
}

// unchangedText is in the error of a change for which a replica has not voted.
const unchangedText = "nothing has changed"

// checkRefusal checks the error of a change that has failed before its certificate, and that the cluster still works.
func (o *obstruction) checkRefusal(err error) {
	if !errors.Is(err, manage.ErrUnavailable) {
		o.fatalf("the change was not refused: %v", err)
	}
	var names []string
	for _, m := range o.subjects {
		names = append(names, fmt.Sprint("r", m.id))
	}
	text := err.Error()
	lacks := func(want string) bool { return !strings.Contains(text, want) }
	want := slices.Clone(names)
	if o.effect != mayExit { // otherwise the command may find the replica down
		want = append(want, o.reason, unchangedText)
	}
	if len(o.subjects) <= o.spare {
		want = append(want, "--absent "+strings.Join(names, ","))
	}
	switch {
	case o.moment == duringVote: // some may have voted, and a restart may have interrupted the others
		if !slices.ContainsFunc(names, func(name string) bool { return !lacks(name) }) {
			o.fatalf("the refusal names none of %v: %v", names, err)
		}
	case slices.ContainsFunc(want, lacks):
		o.fatalf("the refusal lacks one of %q: %v", want, err)
	case len(o.subjects) > o.spare && !lacks("--absent"):
		o.fatalf("the refusal suggests a change without a quorum: %v", err)
	}
	o.checkUnchanged()
}

// checkUnchanged checks that the cluster orders in the epoch in which the obstruction began.
func (o *obstruction) checkUnchanged() {
	o.submit()
	for _, m := range o.replicas() {
		if u := m.up(); u != nil && u.replica.Status().Epoch != o.epoch {
			o.fatalf("%s has left epoch %d, although the reconfiguration was refused", m.name, o.epoch)
		}
	}
}

// settleUnchanged is settle for the time in which the prepared change has not taken effect.
func (o *obstruction) settleUnchanged(when string) {
	o.swarm.epoch--
	o.settle(when)
	o.swarm.epoch++
}

// proceedWithout follows the refusal's advice to name the subjects in --absent.
func (o *obstruction) proceedWithout() {
	o.note("proceed with --absent")
	var ids []int
	for _, m := range o.subjects {
		ids = append(ids, m.id)
	}
	if o.effect == refusesEpoch && o.moment == beforeVote {
		o.allowExits()
	}
	if _, err := o.manager.SubmitWithout(context.Background(), changeFile, ids...); err != nil {
		o.fatalf("the change fails with --absent: %v", err)
	}
	o.submit()
	o.remedy()
}

// repeatAfterRemedy requires that the same change succeeds at the first attempt once the replicas are ready.
func (o *obstruction) repeatAfterRemedy() {
	o.remedy()
	o.settleUnchanged("after the remedy")
	if _, err := o.manager.Submit(context.Background(), changeFile); err != nil {
		o.fatalf("the change fails after the remedy: %v", err)
	}
}

// awaitOutcome waits until a quorum runs the next epoch. If that needs a subject, it is enough that the operator can
// see the cause: in the warning epoch-end, the error of a process, or the state of the replica that rotates its key.
func (o *obstruction) awaitOutcome(rotating *machine) {
	o.await("the end of the epoch", "no quorum runs the next one, and no replica names the cause", func() bool {
		running, named := 0, false
		for _, m := range o.replicas() {
			named = named || m.lastRefusal() != nil && slices.Contains(o.subjects, m)
			if u := m.up(); u != nil {
				status := u.replica.Status()
				if status.Epoch > o.epoch {
					running++
				}
				named = named || m == rotating && strings.Contains(status.State, o.reason) ||
					slices.ContainsFunc(status.Troubles, func(w prime.Trouble) bool {
						return w.Name == "epoch-end" && strings.Contains(w.Text, o.reason)
					})
			}
		}
		return running >= o.operation.group().Quorum() || named && len(o.subjects) > o.spare
	})
	if len(o.subjects) <= o.spare {
		o.submit()
	}
}

// obstructRotation has a replica rotate its key while some of its voters cannot carry that out.
func (s *swarm) obstructRotation() {
	s.check()
	s.note("rotate")
	m := s.target(s.unrotated())
	voters := slices.DeleteFunc(slices.Clone(s.replicas()), func(other *machine) bool { return other == m })
	o := s.newObstruction(voters, func(o *obstacle) bool {
		return o.effect == keepsServing || o.effect == stopsServing
	})
	needed, delay := int32(s.operation.group().Quorum()), time.Microsecond
	if o.moment == duringVote {
		needed, delay = 1, s.span(voteTime)
	} else if o.moment == beforeVote {
		o.begin()
	}
	var trials atomic.Int32
	tried := func() {
		if trials.Add(1) == needed {
			time.AfterFunc(delay, o.begin)
		}
	}
	s.tried.Store(&tried)
	defer s.tried.Store(nil)
	s.loseStateAt(m, func(m *machine) { m.command = m.forget })
	s.startLoad(3)
	s.await("the trials of the key rotation", "too few have finished", func() bool { return isClosed(o.begun) })
	if o.moment == beforeVote && len(o.subjects) > o.spare {
		m.awaitStatus("the report of the refusal", func(s *prime.Status) bool {
			return strings.Contains(s.State, o.reason)
		})
		o.checkUnchanged()
	} else {
		o.awaitOutcome(m)
	}
	o.remedy()
	s.epoch, s.losses = s.epoch+1, s.losses-1 // the rotation must complete
	o.finish()
}

// unrotated returns the replicas that have not lost their state. The others may have to wait before a key rotation.
func (s *swarm) unrotated() []*machine {
	return slices.DeleteFunc(slices.Clone(s.replicas()), func(m *machine) bool { return s.rotated[m.id] })
}
