package reader

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
)

// mostAskPause is the longest pause between two times that the replicas are asked how the cluster has changed.
const mostAskPause = 15 * time.Second

// epoch is a reader in one configuration of its cluster.
type epoch struct {
	cluster config.Cluster
	digest  [32]byte
	group   group.Group
	links   []*link         // by replica; nil for the reader itself
	agent   *transfer.Agent // nil: no checkpoint is fetched
	life    context.Context
	end     context.CancelFunc
	left    sync.WaitGroup // the agent has let go of the store

	// Under the session's lock.
	wanted  []follower.Checkpoint // that the agent was asked for, the newest last
	fetched *snapshot.Checkpoint  // that has come, and the owner has not seen
	later   group.Set             // who has said that it runs a later epoch
	hurry   context.CancelFunc    // ends the question for the change, and the pause after it; nil: there was none
	told    bool                  // people know that the change of the cluster cannot be learned
}

// enter connects to the replicas of a valid configuration. The caller holds the lock.
func (s *Session) enter(cluster config.Cluster) {
	g, _ := cluster.Group()
	life, end := context.WithCancel(s.life)
	e := &epoch{cluster: cluster, digest: cluster.Digest(), group: g, links: make([]*link, g.N()),
		life: life, end: end}
	s.epoch, s.versions[cluster.Epoch] = e, cluster.ApplicationVersion
	if s.o.Store != nil {
		e.agent = s.newAgent(e)
	}
	var asker *operator.Asker
	self := group.ID(0)
	if m := s.o.Member; m != nil {
		asker, self = m.Asker, m.ID
		s.state.Connected(self, true)
	}
	for _, r := range cluster.Replicas {
		if id := group.ID(r.ID); id != self {
			e.links[id.Index()] = &link{session: s, epoch: e, id: id, address: asker.Address(r), why: Dialing,
				wake: make(chan struct{}, 1)}
		}
	}
	for _, l := range e.links {
		if l != nil {
			s.running.Go(func() { l.run(life) })
		}
	}
	if e.agent != nil {
		e.left.Go(func() {
			e.agent.Run(life)
			e.agent.Passed(math.MaxUint64) // what has come stays for the next epoch
		})
		s.running.Go(e.left.Wait)
	}
}

// heardOfLater notes that a replica says that it runs a later epoch. Whenever one more does, all are asked at once: a
// liar that said so first must not put that off. The caller holds the lock.
func (s *Session) heardOfLater(id group.ID) {
	e := s.epoch
	if !e.later.Has(id) && e.hurry != nil {
		e.hurry()
	}
	e.later = e.later.With(id)
	signal(s.later)
}

// followEpochs goes from epoch to epoch with the cluster. One replica's word is enough to ask, for f+1 have to answer.
func (s *Session) followEpochs() {
	for pause := leastPause; ; {
		select {
		case <-s.later:
		case <-s.life.Done():
			return
		}
		calm, hurry := context.WithCancel(s.life)
		s.mu.Lock()
		e := s.epoch
		e.hurry = hurry
		s.mu.Unlock()
		ctx, cancel := context.WithTimeout(calm, silence)
		d := operator.Following(ctx, operator.Replicas(&e.cluster), e.group.OneCorrect(), s.o.Key, e.cluster.Epoch)
		cancel()
		if d != nil && d.Change.Before == e.digest {
			s.change(&d.Change)
			hurry()
		}
		if pause == mostAskPause && calm.Err() == nil && !e.told {
			e.told = true
			s.o.Log.Warn("a replica reports a reconfiguration that f+1 replicas have not confirmed; if this persists, "+
				"restart with the "+config.ClusterFile+" of the running cluster", "epoch", e.cluster.Epoch)
		}
		wait(calm, pause)
		if pause = min(2*pause, mostAskPause); calm.Err() != nil {
			pause = leastPause
		}
		hurry()
	}
}

// change goes on in the next epoch, if the cluster has there what the reader has.
func (s *Session) change(c *reconfig.Change) {
	g, _ := c.Next.Group() // it was checked when it was read
	reconfig.KeepCurrent(s.o.ClusterFile, c.Next, s.o.Log)
	if s.o.OnChange != nil {
		s.o.OnChange(c.Next)
	}
	s.epoch.end() // only this goroutine changes s.epoch
	s.epoch.left.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.state.Enter(c, g) {
		s.epoch.cluster = c.Next
		s.end(fmt.Errorf("%w: epoch %d begins with an earlier state, or with none", ErrGivenUp, c.Epoch))
		return
	}
	s.o.Log.Info("switched to the cluster's new configuration", "epoch", c.Epoch)
	s.enter(c.Next)
	s.step()
}
