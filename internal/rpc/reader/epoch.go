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

// reportTime is how long a replica's report of a reconfiguration counts. Reports must not accumulate, because an
// attacker may control different replicas at different times.
const reportTime = 15 * time.Second

// epoch is a reader in one configuration of its cluster.
type epoch struct {
	cluster config.Cluster
	number  uint32 // unlike cluster, it can be read without the lock
	after   uint32 // number, or one less if cluster is a translation; see reconfig.LastOriginal
	digest  [32]byte
	group   group.Group
	links   []*link         // by replica; nil for the reader itself
	agent   *transfer.Agent // nil: no checkpoint is fetched
	life    context.Context
	end     context.CancelFunc
	left    sync.WaitGroup // the agent has let go of the store

	confirmed chan *reconfig.Change // receives the change that ends the epoch; has capacity 1
	replaced  chan struct{}         // closed when the session has entered the next epoch

	// Under the session's lock.
	wanted  []follower.Checkpoint // that the agent was asked for, the newest last
	fetched *snapshot.Checkpoint  // that has come, and the owner has not seen
	later   time.Time             // when a replica first said that it runs a later epoch
	told    bool                  // people know that the change of the cluster cannot be learned
}

// enter connects to the replicas of a valid configuration. The caller holds the lock.
func (s *Session) enter(cluster config.Cluster) {
	g, _ := cluster.Group()
	life, end := context.WithCancel(s.life)
	e := &epoch{cluster: cluster, number: cluster.Epoch, digest: cluster.Digest(), group: g, links: make([]*link, g.N()),
		life: life, end: end, confirmed: make(chan *reconfig.Change, 1), replaced: make(chan struct{}),
		after: reconfig.LastOriginal(&cluster)}
	var previous []*link // has no nil, because a Member's session has only one epoch
	if s.epoch != nil {
		previous = s.epoch.links
		defer close(s.epoch.replaced)
	}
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
			p := s.peerAt(asker.Address(r), previous)
			p.link = &link{session: s, epoch: e, id: id, peer: p, why: Dialing, wake: make(chan struct{}, 1)}
			e.links[id.Index()] = p.link
		}
	}
	for _, l := range previous {
		if l.peer.link == l {
			l.peer.end()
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

// heardOfLater notes that a replica claims to run a later epoch, and warns if that stays unconfirmed. The caller holds
// the lock.
func (s *Session) heardOfLater() {
	switch e := s.epoch; {
	case e.later.IsZero():
		e.later = time.Now()
	case !e.told && s.o.Member == nil && time.Since(e.later) >= reportTime:
		e.told = true
		s.o.Log.Warn("a replica reports a reconfiguration that f+1 replicas have not confirmed; if this persists, "+
			"restart with the "+config.ClusterFile+" of the running cluster", "epoch", e.cluster.Epoch)
	}
}

// report counts a replica's claim that d has ended the epoch of l. It returns when the session leaves that epoch, or
// when the report expires.
func (s *Session) report(l *link, d *reconfig.Document) {
	e, digest, matching := l.epoch, d.Digest(), 0
	s.mu.Lock()
	l.reported = digest
	for _, other := range e.links {
		if other.reported == digest {
			matching++
		}
	}
	s.mu.Unlock()
	if c := e.successor(d); matching >= e.group.OneCorrect() && c != nil && c.Next.ID == s.o.Cluster.ID {
		select {
		case e.confirmed <- c:
		default:
		}
	}
	select {
	case <-e.life.Done():
	case <-time.After(reportTime):
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	l.reported = [32]byte{}
}

// successor returns the change by which d replaces this configuration, or nil if it does not.
func (e *epoch) successor(d *reconfig.Document) *reconfig.Change {
	switch c := &d.Change; {
	case c.Epoch != e.after+1:
	case c.Epoch == e.number: // the original of a translation; a rollback in it precedes this session
		return &reconfig.Change{Epoch: c.Epoch, Next: c.Next}
	case c.Before == e.digest:
		return c
	}
	return nil
}

// followEpochs applies each reconfiguration that f+1 replicas have reported.
func (s *Session) followEpochs() {
	for s.life.Err() == nil {
		select {
		case c := <-s.epoch.confirmed:
			s.change(c)
		case <-s.life.Done():
		}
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
