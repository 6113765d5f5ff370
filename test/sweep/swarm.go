package sweep

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
)

const (
	swarmPrefix  = "swarm-" // of the operation's name, which ends with the seed
	swarmActions = 8        // in each run
	grownSize    = 6        // replicas, after the action resize
)

// swarm runs a random sequence from a random subset of the actions, under load. The next action does not wait until the
// cluster has recovered from the previous one.
type swarm struct {
	*cluster
	rng      *rand.Rand
	archives map[*machine]tree // of keys and configuration
	weak     map[*machine]bool // replicas that may lack their state, or their application's, until the next check
	asleep   *machine          // the replica that is stopped, if any
	replaced bool              // since the last check; no party gets a new cluster.toml, so most addresses must stay
	rotated  map[int]bool      // the IDs of replicas that have lost their state
	keys     map[*machine]string
	sole     *machine       // the only survivor with the state that a forced change has kept, until the next check
	overlap  sync.WaitGroup // faults that end by themselves

	mu    sync.Mutex
	steps []string
}

// swarmOperation returns the operation named swarm-SEED, or nil.
func swarmOperation(name string) *operation {
	number, ok := strings.CutPrefix(name, swarmPrefix)
	seed, err := strconv.ParseUint(number, 10, 64)
	if !ok || err != nil {
		return nil
	}
	return &operation{name: name, targets: m4AndLeader, checkpoints: true, padding: 1 << 10, recovery: true,
		keepsHistory: true, versioned: seed%2 == 0, run: func(c *cluster) { runSwarm(c, seed) }}
}

// swarmScenarios returns the runs of consecutive seeds. The seed selects the variant, and one of the applications.
func swarmScenarios(o Options, f filter) (list []scenario) {
	applications := slices.DeleteFunc(slices.Clone(o.Applications), func(a Application) bool {
		return !f.application.MatchString(a.Name)
	})
	variants := []string{variantSecure, variantSecure, variantLogDisk, variantTLS, variantSecure, variantUnsigned,
		variantSecure}
	for seed := o.Seed; len(list) < o.Scenarios && len(applications) > 0; seed++ {
		list = append(list, scenario{Operation: fmt.Sprint(swarmPrefix, seed), Scope: scopeOne, Fault: noFault,
			Application: applications[seed%uint64(len(applications))].Name,
			Variant:     variants[seed%uint64(len(variants))]})
	}
	return list
}

func runSwarm(c *cluster, seed uint64) {
	s := &swarm{cluster: c, rng: rand.New(rand.NewPCG(seed, 0)), archives: map[*machine]tree{},
		weak: map[*machine]bool{}, rotated: map[int]bool{}}
	fatalf := c.fatalf
	c.fatalf = func(format string, args ...any) {
		fatalf("seed %d, after [%s]: %s", seed, s.sequence(), fmt.Sprintf(format, args...))
	}
	c.signatures.resizes = true
	s.saveKeys(c.replicas()...)
	c.boot()
	s.keys = s.sessionKeys()
	chosen := slices.Clone(actions)
	s.rng.Shuffle(len(chosen), func(i, j int) { chosen[i], chosen[j] = chosen[j], chosen[i] })
	chosen = append(chosen[:4+s.rng.IntN(len(chosen)-3)], actions[0]) // that one is always possible
	for done := 0; done < swarmActions; {
		if a := chosen[s.rng.IntN(len(chosen))]; a.possible == nil || a.possible(s) {
			s.act(a)
			done++
			if a.long {
				done++
			}
		}
	}
	s.check()
	c.operation.targets = []string{c.members[0].name}
	c.advance(1) // a database that has lost its position notices that in a call, and then fetches a checkpoint
	c.checkStableCheckpoint(c.replicas())
}

// act runs one action under load. Half of the actions meet a power loss.
func (s *swarm) act(a action) {
	s.note(a.name)
	s.startLoad(2 + s.rng.IntN(5))
	var crash sync.WaitGroup
	if !a.alone && s.rng.IntN(2) == 0 && !s.application.volatile() {
		m, delay, rng := s.pick(s.members), s.span(300*time.Millisecond), s.childRandom()
		s.detail("with a power loss of " + m.name)
		crash.Go(func() { time.Sleep(delay); m.losePower(rng) })
	}
	a.run(s)
	crash.Wait()
	time.Sleep(s.span(600 * time.Millisecond))
	if s.rng.IntN(4) == 0 && s.asleep == nil {
		s.check()
	}
}

// note adds a step to the sequence that a failure prints.
func (s *swarm) note(step string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.steps = append(s.steps, step)
	s.log.Info("SWARM: " + step)
}

// detail adds to the last step.
func (s *swarm) detail(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.steps[len(s.steps)-1] += " " + text
	s.log.Info("SWARM: " + s.steps[len(s.steps)-1])
}

func (s *swarm) sequence() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Join(s.steps, "; ")
}

func (s *swarm) span(most time.Duration) time.Duration {
	return time.Duration(s.rng.Int64N(int64(most))).Truncate(time.Microsecond)
}

func (s *swarm) pick(of []*machine) *machine { return of[s.rng.IntN(len(of))] }

// target picks the machine of an action, and notes it.
func (s *swarm) target(of []*machine) *machine {
	m := s.pick(of)
	s.detail("at " + m.name)
	return m
}

// childRandom returns a source whose use, which depends on the schedule, does not affect the sequence of actions.
func (s *swarm) childRandom() *rand.Rand { return rand.New(rand.NewPCG(s.rng.Uint64(), 0)) }

// sound returns the replicas that run with their state.
func (s *swarm) sound() []*machine {
	return slices.DeleteFunc(slices.Clone(s.replicas()), func(m *machine) bool { return s.weak[m] || m == s.asleep })
}

// hasSpare reports whether a quorum remains if one more replica loses its state.
func (s *swarm) hasSpare() bool { return len(s.sound()) > s.operation.group().Quorum() }

// startLoad submits a number of updates in the background, and reads after each.
func (s *swarm) startLoad(updates int) {
	s.traffic.Go(func() {
		for range updates {
			s.submit()
			s.traffic.Go(s.read)
			time.Sleep(40 * time.Millisecond)
		}
	})
}

// check requires that all members converge, and that only a loss of state has caused a key rotation.
func (s *swarm) check() {
	if s.asleep != nil {
		s.wake()
	}
	s.note("check")
	s.overlap.Wait()
	s.retry("readiness", func(context.Context) error {
		for _, m := range s.replicas() {
			if err := m.whyNotReady(); err != nil {
				s.applyRemedy(err)
				return err
			}
		}
		return nil
	})
	s.traffic.Wait()
	s.settle("in the swarm")
	s.read()
	keys := s.sessionKeys()
	for m, key := range keys {
		if before, known := s.keys[m]; known && key != before && !m.mayLose.Load() {
			s.fatalf("%s has rotated its key, although it has not lost its state", m.name)
		}
		m.mayLose.Store(false)
	}
	s.keys, s.epoch, s.losses, s.replaced = keys, s.members[0].up().replica.Status().Epoch, 0, false
	s.sole = nil
	clear(s.weak)
}

// applyRemedy does what the manual tells an operator to do if a replica is not ready for this reason.
func (s *swarm) applyRemedy(reason error) {
	if strings.Contains(reason.Error(), "rotated its session key recently") {
		s.changeSetting(70000 + int(s.epoch))
	}
	if strings.Contains(reason.Error(), strandedText) && s.sole != nil {
		s.copyState(s.sole)
		s.sole = nil
	}
}

// strandedText is in the status of a replica whose application waits for more copies of the state than exist.
const strandedText = "no state transfer can finish"

// copyState stops the replicas whose applications wait in vain, and starts them with a copy of a stored state.
func (s *swarm) copyState(from *machine) {
	s.note("copy the state of " + from.name)
	stranded := slices.DeleteFunc(slices.Clone(s.replicas()), func(m *machine) bool {
		u := m.up()
		return m == from || u != nil && u.replica.Status().State == "running"
	})
	stopAll(stranded...)
	time.Sleep(time.Second) // the remaining application executes the last records
	state := from.flushedDisk()
	for _, m := range stranded {
		m.replaceDisk(state)
	}
	startAll(stranded...)
}

// sessionKeys returns the key of each replica in the running epoch.
func (s *swarm) sessionKeys() map[*machine]string {
	keys := map[*machine]string{}
	for _, m := range s.replicas() {
		cfg, err := prime.LoadConfig(m.dir)
		s.must(err)
		self, _ := cfg.Cluster.Replica(m.id)
		keys[m] = string(self.PublicKey)
	}
	return keys
}

// saveKeys archives the keys of new machines, and puts the operator's cluster.toml into all archives.
func (s *swarm) saveKeys(added ...*machine) {
	for _, m := range added {
		s.archives[m] = s.readTree(m.dir)
		maps.DeleteFunc(s.archives[m], func(name string, _ []byte) bool { return !slices.Contains(keyArchive, name) })
	}
	trusted, err := vfs.ReadFile(filepath.Join(s.manager.Dir, config.ClusterFile))
	s.must(err)
	for _, m := range s.replicas() {
		s.archives[m][config.ClusterFile] = trusted
	}
}

// current returns the operator's configuration.
func (s *swarm) current() config.Cluster {
	cfg, err := config.LoadCluster(filepath.Join(s.manager.Dir, config.ClusterFile))
	s.must(err)
	return cfg
}

// apply makes exactly one change. After a failure, whose outcome may be unknown, the operator updates the files with a
// change without edits, and repeats the command unless they show that it is done.
func (s *swarm) apply(edits config.Edits, done func(config.Cluster) bool) {
	s.epoch++
	failed := false
	s.operate("the change", func(ctx context.Context) error {
		if failed {
			_, err := s.manager.Reconfigure(ctx, manage.Change{Absent: s.away(config.Edits{})}, s.operatorKey)
			s.log.Info("SWEEP: the update of the operator's files", "error", err)
			if done(s.current()) {
				return nil
			}
		}
		_, err := s.manager.Reconfigure(ctx, manage.Change{Edits: s.raising(edits), Absent: s.away(edits)}, s.operatorKey)
		failed = err != nil
		return err
	})
}

// away returns the IDs of the replicas that stay members, and of which the operator knows that they cannot vote.
func (s *swarm) away(edits config.Edits) (ids []int) {
	for _, m := range s.replicas() {
		leaves := slices.Contains(edits.Remove, m.id) ||
			slices.ContainsFunc(edits.Replace, func(r config.Replica) bool { return r.ID == m.id })
		u := m.up()
		if !leaves && (m == s.asleep || s.weak[m] && (u == nil || u.replica.Status().State != "running")) {
			ids = append(ids, m.id)
		}
	}
	return ids
}
