package reader

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
)

// epoch is a reader in one configuration of its cluster.
type epoch struct {
	cluster config.Cluster
	number  uint32 // unlike cluster, it can be read without the lock
	digest  [32]byte
	group   group.Group
	links   []*link         // by replica; nil for the reader itself
	agent   *transfer.Agent // nil: no checkpoint is fetched
	life    context.Context
	end     context.CancelFunc
	left    sync.WaitGroup // the agent has let go of the store

	replaced chan struct{} // closed when the session has entered the next epoch

	// Under the session's lock.
	wanted  []follower.Checkpoint // that the agent was asked for, the newest last
	fetched *snapshot.Checkpoint  // that has come, and the owner has not seen
	carried follower.Checkpoint   // from the previous epoch, until Session.fetch has passed it to the agent
	paused  bool                  // the agent is held for a spool
}

// enter connects to the replicas of a valid configuration, and fetches target unless that is zero. The caller holds the
// lock.
func (s *Session) enter(cluster config.Cluster, target follower.Checkpoint) {
	g, _ := cluster.Group()
	life, end := context.WithCancel(s.life)
	e := &epoch{cluster: cluster, number: cluster.Epoch, digest: cluster.Digest(), group: g, links: make([]*link, g.N()),
		life: life, end: end, replaced: make(chan struct{})}
	var previous []*link // has no nil, because a Member's session has only one epoch
	if s.epoch != nil {
		previous = s.epoch.links
		defer close(s.epoch.replaced)
	}
	s.epoch, s.versions[cluster.Epoch] = e, cluster.ApplicationVersion
	if s.o.Store != nil {
		e.agent = s.newAgent(e)
	}
	if target.Ordinal != 0 {
		e.wanted, e.carried = []follower.Checkpoint{target}, target
	}
	var asker *operator.Asker
	self := group.ID(0)
	if m := s.o.Member; m != nil {
		asker, self = m.Asker, m.ID
	}
	if self != 0 { // a replica that has yet to join has no id
		s.state.Connected(self, s.o.Member.Mark != nil)
	}
	for _, r := range s.o.Book.Reachable(&cluster).Replicas {
		if id := group.ID(r.ID); id != self {
			p := s.peerAt(r.ClientAddress, previous)
			p.link = &link{session: s, epoch: e, id: id, address: asker.Address(r), peer: p, why: Dialing,
				wake: make(chan struct{}, 1)}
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

// outdated reports whether f+1 replicas show signs of a later epoch, or one does and too few others are left.
func (s *Session) outdated() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	e, signs, usable := s.epoch, 0, 0
	for _, l := range e.links {
		if l.moved {
			signs++
		} else if l.why == "" || l.why == Dialing {
			usable++
		}
	}
	return signs > e.group.F() || signs > 0 && usable <= e.group.F() || reconfig.IsTranslation(&e.cluster)
}

// search starts from the session's epoch.
func (s *Session) search() succession.Search {
	s.mu.Lock()
	defer s.mu.Unlock()
	return succession.Search{Dialer: operator.Dialer{Key: s.o.Key}, Anchor: s.epoch.cluster, Book: s.o.Book}
}

// followEpochs keeps the session in the cluster's current epoch.
func (s *Session) followEpochs() {
	succession.Watch(s.life, s.moved, s.outdated, func(ctx context.Context) error {
		err := s.advance(ctx)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.searchErr = err
		return err
	}, s.o.Log)
}

// advance enters a later epoch. Unlike a client, a reader needs all of its settings.
func (s *Session) advance(ctx context.Context) error {
	search := s.search()
	search.Dialer = s.pool.Dialer(s.o.Key, search.Anchor.F)
	found, err := search.Next(ctx)
	if err != nil {
		return err
	}
	if found.Unsupported != nil {
		return found.Unsupported
	}
	if err := search.Complete(ctx, found); err != nil {
		return err
	}
	kept, since, err := search.Kept(ctx, found)
	if err == nil {
		s.change(found.Cluster, kept, since)
	}
	return err
}

// missedEpochsWait is how long a follower waits for the next missed epoch to reach OnChange. Without a limit, a
// silent replica would delay its reads, and key rotations during the fetch could stall it.
const missedEpochsWait = 2 * time.Second

// callOnChange reports a configuration and waits, because a program may need it before the epoch's records.
func (s *Session) callOnChange(next config.Cluster) {
	immediate := s.notifier.Add(next)
	if immediate {
		s.notifier.Wait()
		return
	}
	s.notifier.WaitWhileProgressing(s.life, missedEpochsWait)
}

// change continues in a later epoch, unless the reader has ordinals beyond those that the cluster has kept.
func (s *Session) change(next config.Cluster, kept uint64, since []succession.Past) {
	reconfig.KeepCurrent(s.o.ClusterFile, next, s.o.Book, s.o.Log)
	s.callOnChange(next)
	s.mu.Lock()
	previous, target := s.epoch, s.epoch.target() // only this goroutine changes s.epoch
	s.mu.Unlock()
	previous.end()
	previous.left.Wait()
	if kept != math.MaxUint64 || next.ApplicationVersion != previous.cluster.ApplicationVersion ||
		s.o.keeps != nil && !s.o.keeps(target) {
		target = follower.Checkpoint{}
	}
	s.enterNext(next, kept, since, target)
}

// enterNext is the part of change that replaces the epoch. The transfer of target continues, unless that is zero.
func (s *Session) enterNext(next config.Cluster, kept uint64, since []succession.Past, target follower.Checkpoint) {
	g, _ := next.Group() // it was checked when it was read
	s.mu.Lock()
	defer s.mu.Unlock()
	if kept != math.MaxUint64 {
		s.rollbacks++
	}
	if !s.state.EnterKeeping(kept, g) {
		s.epoch.cluster = next
		err := fmt.Errorf("%w: epoch %d begins with an earlier state, or with none", ErrGivenUp, next.Epoch)
		if slices.Contains(since, succession.Past{}) {
			err = fmt.Errorf("%w, or may have: too few replicas remember all epochs from %d to %d; start a new follower",
				ErrGivenUp, s.epoch.number, next.Epoch)
		}
		s.mu.Unlock() // a program may restart from the last configuration that OnChange has received
		s.notifier.Close(time.Now().Add(succession.CloseTimeout))
		s.mu.Lock()
		s.end(err)
		return
	}
	s.o.Log.Info("switched to the cluster's new configuration", "epoch", next.Epoch)
	s.noteVersions(s.epoch.number+1, since)
	s.enter(next, target)
	s.step()
}

// noteVersions records the application versions of consecutive epochs. The caller holds the lock.
func (s *Session) noteVersions(first uint32, history []succession.Past) {
	for i, p := range history {
		if p != (succession.Past{}) {
			s.versions[first+uint32(i)] = p.ApplicationVersion
		}
	}
}

// forcedSince reports whether a forced reconfiguration has followed an epoch, or the replicas do not say.
func (s *Session) forcedSince(epoch uint32) bool {
	search := s.search()
	history, err := search.History(s.life, epoch+1, search.Anchor.Epoch)
	return err != nil || slices.ContainsFunc(history, func(p succession.Past) bool { return p.Kept() != math.MaxUint64 })
}

// fetchVersion asks the replicas for the application version of an epoch before the session's first.
func (s *Session) fetchVersion(epoch uint32) (int, error) {
	for ; s.Err() == nil; wait(s.life, mostPause) {
		history, err := s.search().History(s.life, epoch, max(epoch, s.o.Cluster.Epoch-1))
		if err != nil {
			continue
		}
		if history[0] == (succession.Past{}) {
			return 0, fmt.Errorf("the application version of epoch %d is unknown: start with the cluster.toml of that "+
				"epoch, or add snapshots to the application", epoch)
		}
		s.mu.Lock()
		s.noteVersions(epoch, history)
		s.mu.Unlock()
		return history[0].ApplicationVersion, nil
	}
	return 0, s.Err()
}
