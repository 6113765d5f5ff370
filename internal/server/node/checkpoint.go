package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/state/merkle"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/transport"
)

// CheckpointFolder is the folder, in a durable replica's folder, that its checkpoints are in.
const CheckpointFolder = "checkpoints"

// ephemeralRoom is how many bytes of checkpoints an ephemeral replica keeps in memory: its own newest ones and one that
// it fetches.
const ephemeralRoom = 1 << 30

// checkpoints makes the checkpoints of a replica, keeps them, gives them to others, and fetches what this one lacks.
//
//	loop (a delivery with a state) → delivery → Make → worker → store → loop (Made)
//	loop (Stable) → worker → store;  loop (Lacks) → agent ⇄ peers → fetched → loop (Fetched) → delivery
//
// Which of those that are due are made, and which are needed for another start, the host decides.
type checkpoints struct {
	n      int    // replicas
	began  uint64 // ordinal of a checkpoint that is kept for peers, or 0; see Node.historyForPeers
	labels bool   // heads say whether a snapshot or a history follows
	store  *snapshot.Store
	agent  *transfer.Agent
	host   *host.Host
	events *mailbox[func(clock.Instant)] // of the loop
	log    *slog.Logger

	ctx   context.Context  // ends with the replica
	end   func()           // ends ctx
	tasks *mailbox[func()] // of the worker
	trust *delivery.Trust  // in the application's states
	// regain gets a checkpoint that a start needs from others; nil: it cannot be had.
	regain func(ordinal uint64) (*snapshot.Checkpoint, error)
	origin func() *reconfig.Document // see Node.origin
	// follow has the records after a stable checkpoint kept for followers.
	follow func(ordinal uint64)

	fetching atomic.Uint64 // ordinal of the newest checkpoint that the core asked for, until it is past it; only the loop changes it
	full     atomic.Bool   // the last checkpoint that was made or fetched did not fit
	news     chan struct{} // has a token when there may be something new for an application that awaits a state

	mu     sync.Mutex
	newest transfer.Target                 // the newest stable checkpoint that is known
	awaits bool                            // the application was too slow, and awaits the state of one
	here   *delivery.Checkpoint            // that has come meanwhile
	wanted uint64                          // ordinal of the checkpoint that is to be made; 0: none is
	begun  bool                            // the application has come to it, and it is being written
	absent bool                            // a second ago the application had passed it, and it was not begun
	needed []uint64                        // ordinals of those that another start would go on from
	jumps  map[uint64]*delivery.Checkpoint // that the core has been given and the stream has not reached, by ordinal
	held   map[uint64]int                  // checkpoints that the application is restored from, by ordinal
	sketch sketch                          // the last state that was written ahead
	stats  Checkpoints
	pace   requestPace
}

// Checkpoints is what became of the checkpoints of a replica since its start.
type Checkpoints struct {
	Made     uint64 `json:"made"`     // by this replica
	Skipped  uint64 `json:"skipped"`  // because the one before was still being written, or there was no room
	Last     uint64 `json:"last"`     // ordinal of the last one made, or at the start of the newest that was there; 0 if there is none
	LastMS   int64  `json:"last_ms"`  // how long that took to be written
	Stable   uint64 `json:"stable"`   // ordinal of the newest that is known to be stable
	Bytes    uint64 `json:"bytes"`    // of the last one made
	Restored uint64 `json:"restored"` // ordinal of the last one, its own or others', that this replica went on after; 0 if there is none
	Jumps    uint64 `json:"jumps"`    // times that it went on after one of others, instead of executing what led there
	Fetched  uint64 `json:"fetched"`  // bytes of those that others sent
}

// openStore opens the store of checkpoints.
func (n *Node) openStore() (*snapshot.Store, error) {
	o := snapshot.Options{
		Dir:   filepath.Join(n.cfg.Dir, CheckpointFolder),
		Owner: ownerOf(n.cfg.Cluster.ID, n.cfg.Cluster.Digest(), byte(n.self)), Once: n.formerOwners(),
		Note: func(what string) { n.log.Warn("checkpoints: " + what) },
	}
	if !n.durable() {
		o.Disk = n.memory
	}
	store, err := snapshot.Open(o)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrStorage, err)
	}
	return store, nil
}

// openCheckpoints makes the agent, and lets everybody know where checkpoints go.
func (n *Node) openCheckpoints(g group.Group, store *snapshot.Store) {
	strategy := transfer.Bandwidth
	if n.cfg.Node.Transfer.Strategy == config.StrategyLatency {
		strategy = transfer.Latency
	}
	c := &checkpoints{
		n: g.N(), store: store, host: n.loop.host, events: n.loop.events, log: n.log, tasks: newMailbox[func()](),
		news: make(chan struct{}, 1), labels: feature.CheckpointContent.In(n.cfg.Cluster.Rules), began: n.began,
		jumps: map[uint64]*delivery.Checkpoint{}, held: map[uint64]int{},
		trust: n.trust, newest: n.trust.Right(), origin: n.origin,
		follow: func(ordinal uint64) { n.records.KeepFrom(ordinal, n.keptForReaders()) },
	}
	c.follow(c.newest.Ordinal)
	c.agent = transfer.NewAgent(transfer.AgentOptions{
		Fetch: transfer.Options{Self: n.self, N: g.N(), F: g.F(), Strategy: strategy, Variant: n.cfg.Node.Transfer.Variant,
			Session: uint64(n.monitor.Started().UnixNano()), Store: store},
		Serve: transfer.ServerOptions{N: g.N(), Store: store, Rate: transfer.RateFor(n.shared.Limits().OriginRate),
			Credit: min(transfer.DefaultCredit, n.cfg.Node.Network.BudgetBytes/2)},
		Send: func(to group.ID, frame []byte) {
			n.net.Send(int(to), transport.Frame{Class: transport.Bulk, Source: int(n.self), Bytes: frame})
		},
		Done: c.fetched, Failed: c.failed,
	})
	c.ctx, c.end = context.WithCancel(context.Background())
	if all := store.List(); len(all) > 0 {
		c.stats.Last, c.stats.Bytes = all[len(all)-1].Ordinal, all[len(all)-1].TotalBytes
	}
	if n.history != nil && n.newest != nil && n.epoch > n.first {
		c.regain = n.regain
	}
	n.checkpoints, n.outlet.checkpoints = c, c
}

// run does what takes long, until stop.
func (c *checkpoints) run(stop <-chan struct{}) {
	var agent sync.WaitGroup
	agent.Go(func() { c.agent.Run(c.ctx) })
	defer c.agent.Passed(math.MaxUint64) // closes the files of an unfinished transfer
	defer agent.Wait()
	var spare []func()
	for {
		tasks, _ := c.tasks.take(spare)
		for i, task := range tasks {
			task()
			tasks[i] = nil
		}
		spare = tasks
		if len(tasks) > 0 {
			continue
		}
		select {
		case <-c.tasks.ready:
		case <-stop:
			c.tasks.close()
			if waiting, _ := c.tasks.load(); waiting == 0 {
				return
			}
		}
	}
}

// withSnapshot queues a task that releases a snapshot, which may be nil. If the worker has ended, it releases the
// snapshot itself: an application may be unable to close its database before that.
func (c *checkpoints) withSnapshot(s app.Snapshot, task func()) {
	if added, _ := c.tasks.offer(task, 1, math.MaxInt); !added && s != nil {
		s.Release()
	}
}

// Make makes the checkpoint that is due, with the application's snapshot; nil if there is none. It does not wait.
func (c *checkpoints) Make(d *delivery.Due, s app.Snapshot) {
	c.mu.Lock()
	begun := c.wanted == d.State.Ordinal
	c.begun = c.begun || begun
	c.mu.Unlock()
	if begun {
		c.withSnapshot(s, func() { c.make(d, s) })
	} else if s != nil {
		s.Release()
	}
}

// Miss says that the application has no snapshot for the checkpoint that is due.
func (c *checkpoints) Miss(d *delivery.Due) {
	ordinal := d.State.Ordinal
	c.mu.Lock()
	missed := c.wanted == ordinal && !c.begun
	if missed {
		c.wanted = 0
		c.stats.Skipped++
	}
	c.mu.Unlock()
	if missed {
		c.events.put(1, func(now clock.Instant) { c.host.CheckpointFailed(now, ordinal) })
	}
}

// make writes a checkpoint.
func (c *checkpoints) make(d *delivery.Due, s app.Snapshot) {
	begun, ordinal := time.Now(), d.State.Ordinal
	m, err := c.write(d, s)
	c.noteRoom(err)
	if s != nil {
		s.Release()
	}
	c.mu.Lock()
	if c.wanted == ordinal {
		c.wanted, c.begun = 0, false
	}
	c.pace.written(begun, time.Now())
	if err == nil {
		c.stats.Made++
		c.stats.Last, c.stats.Bytes, c.stats.LastMS = m.Ordinal, m.TotalBytes, time.Since(begun).Milliseconds()
	} else {
		c.stats.Skipped++
	}
	c.mu.Unlock()
	if err == nil {
		c.log.Debug("checkpoint created", "ordinal", ordinal, "bytes", m.TotalBytes, "took", time.Since(begun))
		c.events.put(1, func(now clock.Instant) { c.host.CheckpointWritten(now, ordinal, m.Digest()) })
		return
	}
	switch {
	case c.ctx.Err() != nil:
		c.log.Info("checkpoint canceled because the replica is stopping", "ordinal", ordinal, "why", err)
	case errors.Is(err, errAbandoned):
		c.log.Info("checkpoint abandoned for a later one: writing it took longer than the checkpoint interval; if this "+
			"persists, raise limits.checkpoint_ordinals and limits.checkpoint_bytes, or use a faster disk", "ordinal", ordinal)
	case errors.Is(err, snapshot.ErrFull):
		c.log.Warn("cannot write a checkpoint: out of space; the replica continues, but its write-ahead log grows until a "+
			"checkpoint succeeds; free up disk space", "ordinal", ordinal, "why", err)
	default:
		c.log.Warn("cannot write a checkpoint; the replica continues without it", "ordinal", ordinal, "why", err)
	}
	c.events.put(1, func(now clock.Instant) { c.host.CheckpointFailed(now, ordinal) })
}

// want notes which checkpoint the host wants. Only the loop calls it.
func (c *checkpoints) want(ordinal uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wanted, c.begun, c.absent = ordinal, false, false
}

// abandon gives a checkpoint up. Only the loop calls it.
func (c *checkpoints) abandon(ordinal uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.wanted == ordinal {
		c.wanted = 0
	}
}

// errAbandoned says that a checkpoint is needed no more.
var errAbandoned = errors.New("abandoned for a later checkpoint")

// overtaken reports whether the application has come to a later checkpoint that is wanted. An application that cannot
// have two snapshots at once, as a process of its own, comes to none before it has ended this one: if that were given
// up as soon as the later one is due, neither would be made.
func (c *checkpoints) overtaken(ordinal uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.begun && c.wanted > ordinal
}

// yielding is what an application writes its snapshot to, until that is given up.
type yielding struct {
	w     *snapshot.Writer
	given func() bool
}

// Write implements io.Writer.
func (y *yielding) Write(b []byte) (int, error) {
	if y.given() {
		return 0, errAbandoned
	}
	return y.w.Write(b)
}

// WritePage implements delivery.PageWriter.
func (y *yielding) WritePage(known *[32]byte, load func() ([]byte, error)) (*[32]byte, error) {
	if y.given() {
		return nil, errAbandoned
	}
	return y.w.WritePage(known, load)
}

// passed notices, once a second, a checkpoint that the application will never come to, because it was not given the
// records before that or has no snapshot. at is the last ordinal that it has dealt with. Only the loop calls it.
func (c *checkpoints) passed(now clock.Instant, at uint64) {
	c.mu.Lock()
	ordinal := c.wanted
	lost := ordinal != 0 && !c.begun && at >= ordinal
	if lost && !c.absent { // it may be on its way here
		c.absent, lost = true, false
	}
	if lost {
		c.wanted = 0
		c.stats.Skipped++
	}
	c.mu.Unlock()
	if lost {
		c.host.CheckpointFailed(now, ordinal)
	}
}

// errOlder says that a newer checkpoint is here already.
var errOlder = errors.New("a newer checkpoint already exists")

// write writes a checkpoint, unless it was written before a restart.
func (c *checkpoints) write(d *delivery.Due, s app.Snapshot) (m merkle.Manifest, err error) {
	if c.trust.Wrong(d.State.Ordinal) { // the vote for another one has left before a restart
		return m, errOlder
	}
	if before, err := c.store.Get(d.State.Ordinal); err == nil {
		return before.Manifest(), nil
	}
	if all := c.store.List(); len(all) > 0 && all[len(all)-1].Ordinal > d.State.Ordinal {
		return m, errOlder
	}
	c.release()
	w, err := c.store.Begin(d.State.Ordinal, c.pins()...)
	if err != nil {
		return m, err
	}
	if err = fill(w, func() bool { return c.overtaken(d.State.Ordinal) }, c.labelled(d), s); err != nil {
		w.Abort()
		return m, err
	}
	hashed, written := w.Cost()
	c.log.Debug("checkpoint written", "ordinal", d.State.Ordinal, "hashed", hashed, "written", written)
	if m, err = w.Commit(); err == nil && d.Worked {
		c.note(c.trust.Made(transfer.Target{Ordinal: m.Ordinal, Digest: m.Digest()}))
	}
	return m, err
}

// release lets go of old checkpoints that a start needed when the last one became stable, and needs no more: the next
// one is written over the newest of them. After a start, there may be no other file for that.
func (c *checkpoints) release() {
	c.mu.Lock()
	stable := c.newest
	c.mu.Unlock()
	if c.store.Find(stable.Digest) == nil {
		return
	}
	c.keep(stable.Ordinal, c.pins())
}

// keep has the store remove what is older than a stable checkpoint, and not pinned.
func (c *checkpoints) keep(stable uint64, pins []uint64) {
	if err := c.store.Keep(stable, pins...); err != nil {
		c.log.Warn("cannot remove an old checkpoint", "why", err)
	}
}

// fill writes what a checkpoint has, until it is given up.
func fill(w *snapshot.Writer, given func() bool, d *delivery.Due, s app.Snapshot) error {
	return delivery.Guarded(func() error {
		if _, err := w.Write(appendHead(nil, d, s != nil)); err != nil {
			return err
		}
		if err := w.EndHead(); err != nil || s == nil {
			return err
		}
		_, err := s.WriteTo(&yielding{w, given})
		return err
	})
}

// stable notes that a checkpoint is stable: older ones are not needed, but by who fetches them. Only the loop calls it.
func (c *checkpoints) stable(s effect.Stable) {
	t := transfer.Target{Ordinal: s.Ordinal, Digest: s.Digest}
	c.known(t)
	wake(c.news)
	c.tasks.put(1, func() {
		c.note(c.trust.Stable(t))
		c.keep(s.Ordinal, c.pins())
	})
}

// note tells people that what others think of the application's states cannot be remembered.
func (c *checkpoints) note(err error) {
	if err != nil {
		c.log.Warn("cannot record whether other replicas confirmed the application's state", "why", err)
	}
}

// known notes a stable checkpoint, perhaps from before this start.
func (c *checkpoints) known(t transfer.Target) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stats.Stable = max(c.stats.Stable, t.Ordinal)
	if t.Ordinal > c.newest.Ordinal {
		c.follow(c.newest.Ordinal) // the one before: a follower may be fetching it
		c.newest = t
	}
}

// pins is the checkpoints that are needed although they are old: those that a restart needs, or the application just
// now, and as many of those that others fetch as the store keeps beside them.
func (c *checkpoints) pins() []uint64 {
	inUse := c.agent.InUse()
	c.mu.Lock()
	defer c.mu.Unlock()
	all := slices.Clone(c.needed)
	if c.began != 0 {
		all = append(all, c.began)
	}
	for ordinal := range c.held {
		all = append(all, ordinal)
	}
	for ordinal := range c.jumps {
		all = append(all, ordinal)
	}
	if c.here != nil {
		all = append(all, c.here.Due.State.Ordinal)
	}
	slices.Sort(all)
	all = slices.Compact(all)
	for _, ordinal := range slices.Backward(inUse) {
		if len(all) < snapshot.MaxPinned && !slices.Contains(all, ordinal) {
			all = append(all, ordinal)
		}
	}
	return all
}

// executed notes what the core delivers: a checkpoint that is to be made; a jump; or that the core has executed by
// itself what it had asked for the state of. Only the loop calls it.
func (c *checkpoints) executed(d *effect.Delivery) {
	if d.State != nil || d.Jump != nil {
		c.need(c.host.Needed())
	}
	if d.State != nil {
		c.want(d.Ordinal)
	}
	fetching := c.fetching.Load()
	past := fetching != 0 && d.Ordinal >= fetching
	if d.Jump == nil && !past {
		return
	}
	c.mu.Lock()
	if d.Jump == nil {
		delete(c.jumps, fetching)
		if !c.awaits {
			go c.agent.Passed(fetching) // it may be asked for the next one before
		}
	} else if past {
		c.stats.Jumps++
	}
	c.mu.Unlock()
	if past {
		c.fetching.Store(0)
	}
}

// need notes which checkpoints another start would go on from. Only the loop calls it.
func (c *checkpoints) need(ordinals []uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.needed = append(c.needed[:0], ordinals...)
}

// status is for people.
func (c *checkpoints) status() (Checkpoints, transfer.Progress) {
	p := c.agent.Progress()
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.stats
	s.Fetched = p.Total
	return s, p
}
