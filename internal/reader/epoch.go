package reader

import (
	"context"
	"fmt"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/follower"
	"github.com/primebft/prime/internal/group"
	"github.com/primebft/prime/internal/operator"
	"github.com/primebft/prime/internal/reconfig"
	"github.com/primebft/prime/internal/snapshot"
	"github.com/primebft/prime/internal/transfer"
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
	end     context.CancelFunc

	// Under the session's lock.
	wanted  []follower.Checkpoint // that the agent was asked for, the newest last
	fetched *snapshot.Checkpoint  // that has come, and the owner has not seen
	told    bool                  // people know that the change of the cluster cannot be learned
}

// enter connects to the replicas of a valid configuration. The caller holds the lock.
func (s *Session) enter(cluster config.Cluster) {
	g, _ := cluster.Group()
	life, end := context.WithCancel(s.life)
	e := &epoch{cluster: cluster, digest: cluster.Digest(), group: g, links: make([]*link, g.N()), end: end}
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
			e.links[id.Index()] = &link{session: s, epoch: e, id: id, address: asker.Address(r), why: "it is being called",
				wake: make(chan struct{}, 1)}
		}
	}
	for _, l := range e.links {
		if l != nil {
			s.running.Go(func() { l.run(life) })
		}
	}
	if e.agent != nil {
		s.running.Go(func() { e.agent.Run(life) })
	}
}

// followEpochs goes from epoch to epoch with the cluster. One replica's word is enough to ask, for f+1 have to answer.
func (s *Session) followEpochs() {
	for pause := leastPause; ; {
		select {
		case <-s.later:
		case <-s.life.Done():
			return
		}
		s.mu.Lock()
		e := s.epoch
		s.mu.Unlock()
		ctx, cancel := context.WithTimeout(s.life, silence)
		d := operator.Following(ctx, operator.Replicas(&e.cluster), e.group.OneCorrect(), s.o.Key, e.cluster.Epoch)
		cancel()
		if d != nil && d.Change.Before == e.digest {
			s.change(&d.Change)
			pause = leastPause
			continue
		}
		if pause = min(2*pause, mostAskPause); pause == mostAskPause && !e.told {
			e.told = true
			s.o.Log.Warn("a replica says that the cluster has changed, and f+1 do not show how; if that goes on, start "+
				"again with the "+config.ClusterFile+" that runs", "epoch", e.cluster.Epoch)
		}
		wait(s.life, pause)
	}
}

// change goes on in the next epoch, if the cluster has there what the reader has.
func (s *Session) change(c *reconfig.Change) {
	g, _ := c.Next.Group() // it was checked when it was read
	if s.o.OnChange != nil {
		s.o.OnChange(c.Next)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.epoch.end()
	if !s.state.Enter(c, g) {
		s.epoch.cluster = c.Next
		s.end(fmt.Errorf("%w: epoch %d begins with an earlier state, or with none", ErrGivenUp, c.Epoch))
		return
	}
	s.o.Log.Info("the cluster has changed, and the reader follows", "epoch", c.Epoch)
	s.enter(c.Next)
	s.step()
}
