package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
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
)

// stallTime is how long the trial of a new member waits for the next part of the state.
const stallTime = time.Minute

var errDetached = errors.New("the application's process is not connected, or has failed to restore the snapshot; " +
	"check its log")

// joins reports whether the replica waits for its first state, and d may be the change that admits it. If it was
// created again after key rotations, it begins a later epoch than the replica was set up for.
func (m member) joins(d *reconfig.Document) bool {
	_, listed := m.configAfter(d)
	return listed && m.node.Joining() && d.Change.Epoch >= m.cfg.Cluster.Epoch && d.Change.Before != m.ports.digest
}

// tryConnection verifies that a new member can connect to a peer, which does not admit it yet.
func (t *trialRun) tryConnection(ctx context.Context, r config.Replica) error {
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	conn, err := t.replica.opening.asker(t.cfg).From.Connect(ctx, r.PeerAddress)
	if err != nil {
		return fmt.Errorf("r%d: %w", r.ID, err)
	}
	return conn.Close()
}

// tryRoom verifies that a new member has space for a state of the size that its peers report.
func (t *trialRun) tryRoom(ctx context.Context) (bytes uint64, err error) {
	var mu sync.Mutex
	var sizes []uint64
	t.replica.opening.fetchReports(ctx, t.cfg, membership.PeersOf(&t.cfg.Cluster), dialTime,
		func(_ membership.Peer, r *membership.Report) {
			mu.Lock()
			defer mu.Unlock()
			sizes = append(sizes, r.Tried)
		})
	bytes, known := t.plan.Room(sizes)
	if !known {
		return 0, nil
	}
	return bytes, t.node.Checkpoints().Store().TryRoom(int64(bytes))
}

// tryRestore has the application restore a checkpoint of the running epoch, unless it has. A call that an earlier
// trial has left may still be waiting for the application's process.
func (m member) tryRestore(ctx context.Context, d *reconfig.Document) (waited time.Duration, err error) {
	t := m.trials
	if t.restored == nil {
		result := make(chan error, 1)
		if err := m.startRestore(ctx, d, result); err != nil {
			return 0, err
		}
		t.restored = result
	}
	for detached := time.Duration(0); detached <= outageTime; {
		select {
		case err := <-t.restored:
			if err == nil {
				t.restored <- nil
				return 0, nil
			}
			t.restored = nil
			return 0, fmt.Errorf("%w; run the same application as its peers", err)
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-time.After(time.Second):
			if m.node.Work().Detached {
				detached += time.Second
			}
		}
	}
	return outageTime, errDetached
}

// startRestore fetches the running epoch's newest checkpoint into a temporary store, and passes it to the application.
func (m member) startRestore(ctx context.Context, d *reconfig.Document, result chan<- error) error {
	o := m.replica.opening
	running, found := m.fetchRunning(ctx, &d.Change)
	if !found {
		o.Log.Warn("cannot try to restore the state before the change: too few replicas respond")
		return membership.ErrNoCheckpoint
	}
	self, _ := m.cfg.Cluster.Replica(m.cfg.Node.ID)
	if !feature.Readers.In(running.Rules) || slices.ContainsFunc(running.Replicas, sameMember(self)) { // it is only behind
		return membership.ErrNothingToRestore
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
		return fetchFailure(err)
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

// fetchFailure translates an error of package reader for membership.Trial.
func fetchFailure(err error) error {
	switch {
	case errors.Is(err, reader.ErrNoCheckpoint):
		return membership.ErrNoCheckpoint
	case errors.Is(err, reader.ErrNotReader):
		return membership.ErrDenied
	}
	return fmt.Errorf("cannot fetch it: %w", err)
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
