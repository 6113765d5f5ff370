package replica

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/rpc/reader"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/choice"
	"github.com/primebft/prime/internal/sys/figures"
)

// stallTime is how long the trial of a new member waits for the next part of the state.
const stallTime = time.Minute

var errDetached = errors.New("the application's process is not connected, or has failed to restore the snapshot; " +
	"check its log")

var errShutOut = errors.New("it would not reach a quorum; open its peers' firewalls for its address, and move peers " +
	"in a change of their own")

var (
	errUnread           = errors.New(operator.CannotRead)
	errNothingToRestore = errors.New("the running epoch gives this replica no checkpoint")
)

// joins reports whether the replica waits for its first state, and d may be the change that admits it. If it was
// created again after key rotations, it begins a later epoch than the replica was set up for.
func (m member) joins(d *reconfig.Document) bool {
	_, listed := m.configAfter(d)
	return listed && m.node.Joining() && d.Change.Epoch >= m.cfg.Cluster.Epoch && d.Change.Before != m.ports.digest
}

// tryJoining is the trial of a new member, which has opened its epoch already. It needs space for the state, and must
// restore it. Of the sizes that its peers report, the f largest may be false.
func (m member) tryJoining(ctx context.Context, d *reconfig.Document) error {
	store := m.node.Checkpoints().Store()
	if len(store.List()) > 0 {
		return nil
	}
	if err := m.tryDialing(ctx, d); err != nil {
		return fmt.Errorf("%s: %w", operator.CannotJoin, err)
	}
	var mu sync.Mutex
	var sizes []uint64
	m.replica.opening.fetchReports(ctx, m.cfg, membership.PeersOf(&m.cfg.Cluster), dialTime,
		func(_ membership.Peer, r *membership.Report) {
			mu.Lock()
			defer mu.Unlock()
			sizes = append(sizes, r.Tried)
		})
	slices.Sort(sizes)
	if at := len(sizes) - m.group.OneCorrect(); at >= 0 {
		bytes := int64(min(sizes[at], math.MaxInt64/2)) + startBytes
		if err := store.TryRoom(bytes); err != nil {
			return fmt.Errorf("%s, which needs %s: %w; free up space, or raise the quota", operator.CannotJoin,
				figures.Bytes(int(bytes)), err)
		}
	}
	err := m.tryRestore(ctx, d)
	switch {
	case err == nil, errors.Is(err, errNothingToRestore), errors.Is(err, reader.ErrNoCheckpoint) && !m.node.Snapshots():
		return nil
	case errors.Is(err, reader.ErrNoCheckpoint), errors.Is(err, reader.ErrNotReader):
		return errUnread // its peers have not tried the change yet
	}
	return fmt.Errorf("%s: %w", operator.CannotJoin, err)
}

// tryDialing returns an error if a new member could not open the links to a quorum. The lower id dials, and the voters
// have tried their direction. Peers do not admit the replica yet, so it only connects.
func (m member) tryDialing(ctx context.Context, d *reconfig.Document) error {
	who := m.replica.opening.asker(m.cfg)
	if who == nil || m.cfg.Node.Network.Overlay != "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	peers := slices.DeleteFunc(slices.Clone(d.Change.Next.Replicas), func(r config.Replica) bool {
		return r.ID == m.cfg.Node.ID
	})
	reached := func(err error) bool { return err == nil }
	missing := m.group.Quorum() - 1
	failed := slices.DeleteFunc(choice.All(ctx, operator.Names(peers), choice.AtLeast(missing, reached),
		func(ctx context.Context, i int) error {
			r := peers[i]
			conn, err := who.From.Connect(ctx, r.PeerAddress)
			if err == nil {
				return conn.Close()
			}
			if !slices.Contains(d.Change.Absent, r.ID) && r.ID < m.cfg.Node.ID {
				return nil
			}
			return fmt.Errorf("r%d: %w", r.ID, err)
		}), reached)
	if len(peers)-len(failed) >= missing {
		return nil
	}
	return fmt.Errorf("%s: %w", strings.ReplaceAll(errors.Join(failed...).Error(), "\n", "; "), errShutOut)
}

// tryRestore has the application restore a checkpoint of the running epoch, unless it has. A call that an earlier
// trial has left may still be waiting for the application's process.
func (m member) tryRestore(ctx context.Context, d *reconfig.Document) error {
	t := &m.trials
	if t.restored == nil {
		result := make(chan error, 1)
		if err := m.startRestore(ctx, d, result); err != nil {
			return err
		}
		t.restored = result
	}
	for detached := time.Duration(0); detached <= outageTime; {
		select {
		case err := <-t.restored:
			if err == nil {
				t.restored <- nil
				return nil
			}
			t.restored = nil
			return fmt.Errorf("%w; run the same application as its peers", err)
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Second):
			if m.node.Work().Detached {
				detached += time.Second
			}
		}
	}
	return errDetached
}

// startRestore fetches the running epoch's newest checkpoint into a temporary store, and passes it to the application.
func (m member) startRestore(ctx context.Context, d *reconfig.Document, result chan<- error) error {
	o := m.replica.opening
	running, found := m.fetchRunning(ctx, &d.Change)
	if !found {
		o.Log.Warn("cannot try to restore the state before the change: too few replicas respond")
		return reader.ErrNoCheckpoint
	}
	self, _ := m.cfg.Cluster.Replica(m.cfg.Node.ID)
	if !feature.Readers.In(running.Rules) || slices.ContainsFunc(running.Replicas, sameMember(self)) { // it is only behind
		return errNothingToRestore
	}
	options := snapshot.Options{Dir: o.dir.ResetTrial()}
	if m.cfg.Node.Storage.Mode != config.StorageDurable {
		options.Disk = snapshot.NewMemory(checkpoints.EphemeralBytes)
	}
	store, err := snapshot.Open(options)
	if err != nil {
		return err
	}
	discard := func() { store.Close(); o.dir.ResetTrial() }
	fetching, cancel := context.WithCancel(ctx)
	defer cancel()
	stall, last := time.AfterFunc(stallTime, cancel), transfer.Progress{}
	defer stall.Stop()
	fetched, _, err := reader.Checkpoint(fetching, reader.CheckpointOptions{Cluster: running, Key: m.cfg.Key,
		Store: store, Member: &reader.Member{Asker: o.asker(m.cfg)}, Log: o.Log, Progress: func(p transfer.Progress) {
			if p.Bytes != last.Bytes {
				stall.Reset(stallTime)
			}
			last = p
		}})
	if err != nil {
		discard()
		return fmt.Errorf("cannot fetch it: %w", err)
	}
	c, err := checkpoints.Lease(store, fetched.Digest())
	if err != nil {
		discard()
		return err
	}
	// A new version may write another format, and a survivor's checkpoint may come from a faulty build.
	exact := running.ApplicationVersion == m.cfg.Cluster.ApplicationVersion &&
		(running.Survivors == [32]byte{} || c.Due.State.Begins == 0)
	m.replica.applier.TryRestore(ctx, c, exact, func(err error) {
		c.Release()
		discard()
		result <- err
	})
	return nil
}

// fetchRunning gets the running configuration from the members that stay. More than f must show it, so that they can
// also supply the state. Its digest does not cover the addresses, so those that have responded are kept.
func (m member) fetchRunning(ctx context.Context, signed *reconfig.Change) (_ config.Cluster, found bool) {
	ctx, cancel := context.WithTimeout(ctx, 2*dialTime)
	defer cancel()
	peers := signed.Next.Replicas
	shown := make([]config.Cluster, len(peers))
	var asking sync.WaitGroup
	for i, r := range peers {
		asking.Go(func() { shown[i], _ = m.askRunning(ctx, r, signed.Epoch-1) })
	}
	asking.Wait()
	sources := map[[32]byte][]config.Replica{}
	for i, c := range shown {
		if c.Replicas != nil {
			sources[c.Digest()] = append(sources[c.Digest()], peers[i])
		}
	}
	for _, c := range shown {
		from := sources[c.Digest()]
		if len(from) <= c.F || c.Digest() != signed.Before && len(from) <= max(signed.Next.F, signed.Next.FormerF) {
			continue
		}
		for i, r := range c.Replicas {
			if at := slices.IndexFunc(from, sameMember(r)); at >= 0 {
				c.Replicas[i].PeerAddress, c.Replicas[i].ClientAddress = from[at].PeerAddress, from[at].ClientAddress
			}
		}
		return c, true
	}
	return config.Cluster{}, false
}

// askRunning returns the configuration that a replica runs. r has its keys in an epoch; it may have rotated them since.
func (m member) askRunning(ctx context.Context, r config.Replica, epoch uint32) (none config.Cluster, err error) {
	who := m.replica.opening.asker(m.cfg)
	at := operator.PeerAddress(who, r.PeerAddress, r.ClientAddress, nil)
	conn, err := at.Dial(ctx, m.cfg.Key)
	if err != nil {
		return none, err
	}
	defer conn.Close()
	chain, _ := conn.Chain(ctx, epoch) // without it, a rotated key fails the next handshake
	for _, d := range chain {
		r, epoch = d.RotatedKeys(r), d.Change.Epoch
	}
	at = who.Address(r)
	proven, err := at.Dial(ctx, m.cfg.Key)
	if err != nil {
		return none, err
	}
	defer proven.Close()
	text, err := proven.Configuration(ctx, epoch)
	if err != nil {
		return none, err
	}
	return config.ParseCluster(config.ClusterFile, []byte(text))
}

// sameMember returns a test for a replica, under any of its session keys.
func sameMember(r config.Replica) func(config.Replica) bool {
	return func(o config.Replica) bool { return slices.Equal(o.Permanent(), r.Permanent()) }
}
