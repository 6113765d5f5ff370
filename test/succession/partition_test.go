package succession

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	verifier "github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/lab/outcomecheck"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
)

// TestPartitionOutlastsTurn has six replicas, and an intruder that holds one at a time. If the scheduler accepted a
// turn while a replica is behind, this attack would succeed:
//
//  1. The intruder holds the replica "first". When its turn has begun, the intruder cuts off the correct "cut".
//  2. It takes the replica "second". Both stolen keys count in the old epoch, so "cut" follows it to a false cluster.
//  3. "cut" and "second" are f+1 members of the current epoch, so a client with the current file follows them. Nothing
//     interferes with that client's network.
//
// In the control, the partition begins after all replicas have entered the new epoch.
//
//make:test-long
//make:test-virtual during_the_turn
func TestPartitionOutlastsTurn(t *testing.T) {
	for name, duringTurn := range map[string]bool{"control": false, "during the turn": true} {
		t.Run(name, func(t *testing.T) {
			deployOn(t, intruderEquipment, 6, defaultSettings, func(d *deployment) {
				partitionAroundTurn(d, duringTurn)
			})
		})
	}
}

func partitionAroundTurn(d *deployment, duringTurn bool) {
	x := newIntruder(d)
	defer x.close()
	first := x.dueNext()
	second := x.peerOf(first)
	cut := x.peerOf(second)
	file := x.clusterFile("client", x.first)
	var conn *client.Client
	x.network.at(remoteSite, func() { conn = x.dial(file, x.shared) })
	defer conn.Close()
	add := func() client.Result {
		result, err := conn.Submit(x.context(), []byte("add"))
		x.must(err)
		return result
	}
	add()

	x.steal(first.dir)
	rebuild, cutOff := x.script, partition{cut: []site{cut.site()}, open: []site{remoteSite}}
	x.script = func(ctx context.Context, s *deployedReplica) error {
		if s == cut {
			return errScriptFailed // its site is cut off
		}
		if duringTurn {
			x.network.split(cutOff)
		}
		return rebuild(ctx, s)
	}
	err := x.turn()
	if duringTurn && strings.Contains(fmt.Sprint(err), fmt.Sprintf("stop r%d now", cut.listed.ID)) && x.returned == nil {
		return
	}
	x.must(err)
	x.network.split(cutOff)
	add()
	current := x.load(first).Cluster
	wait.Until(d.t, "the client has the current file", func() bool { return x.savedEpoch(file) == current.Epoch })

	x.steal(second.dir)
	second.stop()
	own := x.runOwnCluster(cut)
	defer own.stopAll()
	routes, stop := x.present(own, first, second)
	defer stop()
	cutOff.routes = routes
	x.network.split(cutOff)
	for i := 0; i < 30 && cut.Status().Epoch != own.epoch; i++ {
		vtime.Elapse(time.Second)
	}
	cutOff.routes, cutOff.open = nil, []site{remoteSite, intruderSite} // its replicas take over from its stand-ins
	x.network.split(cutOff)
	vtime.Elapse(20 * time.Second)

	if result := add(); result.Value[7] != 3 {
		d.t.Errorf("the client's third update has the count %d, from epoch %d", result.Value[7], result.Epoch)
	}
	vtime.Elapse(time.Second)
	if saved, _ := config.LoadCluster(file); saved.Digest() != current.Digest() {
		d.t.Errorf("the client has replaced its current cluster.toml with the intruder's, of epoch %d", saved.Epoch)
	}
	if at := cut.Status(); at.Epoch > current.Epoch {
		d.t.Errorf("r%d was neither compromised nor restarted, and is %s in epoch %d", cut.listed.ID, at.State, at.Epoch)
	}
}

const intruderSite site = "intruder"

// runOwnCluster runs a cluster with the real one's ID on the intruder's machines, up to epoch 3 and the count 100. It
// uses the two stolen session keys, and only the public keys of the operator, the client and the replica cut.
func (x *intruder) runOwnCluster(cut *deployedReplica) *deployment {
	outcomes := outcomecheck.New()
	own := &deployment{equipment: equipment{databases: true}, t: x.t, disk: x.disk, epoch: 1, outcomes: outcomes}
	c, writer := x.firstCluster(), client.NewKey()
	c.Clients = append(slices.Clone(c.Clients), client.PublicKey(writer))
	files := testcluster.New(x.t, testcluster.Options{F: 1, K: 1, Dir: x.newPath("own")})
	x.must(manage.InstallOperators(files.Dir, x.operators()))
	var invented []*deployedReplica
	var addresses []string
	for i, fresh := range files.Config.Replicas {
		r := &c.Replicas[i]
		if r.ID == cut.listed.ID {
			continue
		}
		s := &deployedReplica{dir: files.ReplicaDir(r.ID)}
		if key := x.sessionKey(*r); key != nil {
			x.must(vfs.Remove(filepath.Join(s.dir, config.KeyFile)))
			x.must(config.WriteKey(filepath.Join(s.dir, config.KeyFile), key, "a replica"))
		} else {
			r.PublicKey, invented = fresh.PublicKey, append(invented, s)
		}
		r.DeviceKey, r.PeerAddress, r.ClientAddress = nil, fresh.PeerAddress, fresh.ClientAddress
		s.listed, own.servers, addresses = *r, append(own.servers, s), append(addresses, r.PeerAddress, r.ClientAddress)
	}
	x.network.at(intruderSite, func() {
		for _, s := range own.servers {
			x.must(vfs.WriteFile(filepath.Join(s.dir, config.ClusterFile), c.Encode(), 0o600))
			own.start(s)
		}
		own.settle()
		conn, err := client.Dial(x.context(), client.FromCluster(own.load(own.servers[0]).Cluster, writer))
		x.must(err)
		for range 100 {
			_, err := conn.Submit(x.context(), []byte("add"))
			x.must(err)
		}
		x.must(conn.Close())
		own.rotate(invented[0])
		own.rotate(invented[1])
	}, addresses...)
	vtime.Elapse(time.Second)
	return own
}

// present claims that the intruder's cluster has followed epoch 1. The claim is at the address of second, whose machine
// the intruder holds. The routes also lead to it from the address of first.
func (x *intruder) present(own *deployment, first, second *deployedReplica) (routes map[string]string, stop func()) {
	anchor, operators, routes := x.firstCluster(), reconfig.Operators(x.operators()), map[string]string{}
	claim := &falseClaim{}
	claim.Rosters = verifier.Chain{{Roster: verifier.RosterOf(&anchor)}}
	var stolen []ed25519.PrivateKey
	var chain *reconfig.Chain
	for _, s := range own.servers {
		at, err := testcluster.Addresses(s.listed.ID)
		x.must(err)
		real, key := x.servers[s.listed.ID-1], own.load(s).Key
		if real == second {
			at = second.listed
		}
		if real == first || real == second {
			stolen, routes[real.listed.ClientAddress] = append(stolen, key), at.ClientAddress
			chain, err = reconfig.OpenChain(s.dir)
			x.must(err)
		}
		routes[s.listed.PeerAddress], routes[s.listed.ClientAddress] = at.ClientAddress, at.ClientAddress
		claim.by = append(claim.by, standIn{listed: at, key: key,
			state: operator.State{Newest: 1, Rules: config.NewestRules, Operators: &operators}})
	}
	for _, d := range chain.After(0) {
		claim.Rosters = append(claim.Rosters, verifier.RosterAfter(d).Sign(stolen...))
		claim.Changes, claim.last = []*reconfig.Document{d}, d.Change.Next
	}
	return routes, x.serveClaim(claim)
}
