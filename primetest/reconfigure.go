package primetest

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
)

// Checkpoint makes the replicas take a checkpoint that covers all updates so far, waits until it is stable at every
// healthy replica, and returns its ordinal. A replica whose snapshot differs from its peers' stops, which fails the
// test. The application must be an app.Snapshotter. Replicas accept one such request in five seconds, so a second call
// can take that long.
func (c *Cluster[A]) Checkpoint() uint64 {
	c.t.Helper()
	if app.WayOf(c.App(1)) != app.EnginesWay || !feature.RequestedCheckpoints.In(c.Config().Rules) {
		c.t.Fatalf("primetest: Checkpoint needs an app.Snapshotter, and rules = %d or later",
			feature.RequestedCheckpoints.Since())
	}
	c.WaitConverged()
	cfg, err := prime.LoadConfig(c.Dir(c.healthy()[0])) // a replica's key may always read
	c.check(err, "take a checkpoint")
	ctx, cancel := c.context()
	defer cancel()
	ordinal, err := c.manager().Checkpoint(ctx, cfg.Key)
	c.check(err, "take a checkpoint")
	c.Wait(fmt.Sprintf("checkpoint %d to become stable", ordinal), func() bool {
		return c.allHealthy(func(s *prime.Status) bool {
			return ordinal == 0 || s.Checkpoints.Stable >= ordinal && c.attests(ctx, s.Replica, s.Checkpoints.Stable)
		})
	})
	return ordinal
}

// attests reports whether a replica has written its stable checkpoint, with the digest that a quorum has signed. The
// status shows a checkpoint before the replica has made that comparison.
func (c *Cluster[A]) attests(ctx context.Context, id int, ordinal uint64) bool {
	r, _ := c.Config().Replica(id)
	conn, err := operator.Dial(ctx, r.ClientAddress, r.PublicKey, c.operator)
	if err != nil {
		return false
	}
	defer conn.Close()
	answer, err := conn.Attest(ctx, ordinal)
	return err == nil && answer.Signature != nil
}

// Reconfigure changes the cluster as an operator would, and waits until all healthy replicas have converged in the new
// epoch. Replicas that are down or isolated learn of the change when they return. For example:
//
//	c.Reconfigure(config.Edits{Settings: []string{"application_version=1"}})
//	c.Reconfigure(config.Edits{Settings: []string{"k=0"}, Remove: []int{2, 5}})
//
// Removed replicas are stopped, and the replicas with the highest IDs take their IDs. To add replicas, use
// [Cluster.Resize] or [Cluster.Replace]. Addresses cannot be changed.
func (c *Cluster[A]) Reconfigure(edits config.Edits) {
	c.t.Helper()
	if len(edits.Add)+len(edits.Replace) > 0 {
		c.t.Fatal("primetest: Reconfigure cannot start new replicas; use Resize or Replace")
	}
	next, err := c.Config().Edit(edits)
	c.check(err, "reconfigure the cluster")
	for _, r := range next.Replicas {
		if !slices.ContainsFunc(c.all, func(m *member) bool {
			return m.peerAddress == r.PeerAddress && m.clientAddress == r.ClientAddress
		}) {
			c.t.Fatalf("primetest: Reconfigure cannot change the addresses of r%d; use Replace", r.ID)
		}
	}
	c.reconfigure(edits)
}

// Resize reconfigures the cluster to 3f+2k+1 replicas. It starts new replicas, which fetch the state from their peers,
// or removes those with the highest IDs. It waits as [Cluster.Reconfigure] does.
func (c *Cluster[A]) Resize(f, k int) {
	c.t.Helper()
	size, err := group.New(f, k)
	c.check(err, "resize the cluster")
	edits, n := config.Edits{Settings: []string{fmt.Sprint("f=", f), fmt.Sprint("k=", k)}}, len(c.IDs())
	for id := n + 1; id <= size.N(); id++ {
		edits.Add = append(edits.Add, c.newReplica(id))
	}
	for id := size.N() + 1; id <= n; id++ {
		edits.Remove = append(edits.Remove, id)
	}
	c.reconfigure(edits)
}

// Replace replaces a replica, which may be down or Byzantine, with a new one that has the same ID, new keys and empty
// directories. It waits as [Cluster.Reconfigure] does.
func (c *Cluster[A]) Replace(id int) {
	c.t.Helper()
	c.member(id)
	c.reconfigure(config.Edits{Replace: []config.Replica{c.newReplica(id)}})
}

// newReplica creates the key and the directory of a replica that is about to be added.
func (c *Cluster[A]) newReplica(id int) config.Replica {
	c.t.Helper()
	dir := filepath.Join(c.root, fmt.Sprint("added", len(c.all)+1))
	r := testcluster.Keygen(c.t, dir, id)
	c.addMember(r, dir)
	return r
}

func (c *Cluster[A]) reconfigure(edits config.Edits) {
	c.t.Helper()
	c.WaitConverged() // a key rotation may be about to change the configuration
	connected, former := c.connected(), *c.members.Load()
	absent := slices.DeleteFunc(c.IDs(), func(id int) bool { return slices.Contains(connected, id) })
	ctx, cancel := c.context()
	defer cancel()
	manager, file := c.manager(), filepath.Join(c.root, fmt.Sprintf("change%d.json", c.config.Epoch))
	result, err := manager.Reconfigure(ctx, manage.Change{Edits: edits, Absent: absent, Out: file}, c.operator)
	c.check(err, "reconfigure the cluster")
	if result.Outcome == manage.OutcomeUnchanged {
		return
	}
	members := c.listed(result.Next)
	for i, m := range members {
		if !slices.Contains(former, m) {
			c.join(m, i+1, result.Next) // before the change, because the next epoch's quorum may need it
		}
	}
	_, err = manager.Submit(ctx, file)
	c.check(err, "reconfigure the cluster")
	c.config = result.Next
	c.members.Store(&members)
	c.applyAttacks()
	c.Wait(fmt.Sprint("epoch ", c.config.Epoch), func() bool {
		return c.allHealthy(func(s *prime.Status) bool { return s.Epoch >= c.config.Epoch })
	})
	c.WaitConverged()
	for _, m := range former {
		if !slices.Contains(members, m) {
			c.kill(m)
		}
	}
}

// join starts a new replica with the configuration that will have it as a member.
func (c *Cluster[A]) join(m *member, id int, next config.Cluster) {
	c.t.Helper()
	testcluster.Join(c.t, m.dir, next, c.settings.node, testcluster.Operators(c.operator))
	c.start(m, id)
}

// manager returns the operator's view of the cluster, brought up to date with any key rotations.
func (c *Cluster[A]) manager() manage.Cluster {
	c.t.Helper()
	path := filepath.Join(c.clusterDir(), config.ClusterFile)
	c.check(vfs.WriteFile(path, c.Config().Encode(), 0o644), "update the operator's configuration")
	return manage.Cluster{Dir: c.clusterDir(), Timeout: c.settings.timeout}
}
