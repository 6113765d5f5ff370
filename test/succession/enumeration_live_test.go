package succession

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"maps"
	"path/filepath"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	verifier "github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/internal/sys/vnet"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/transport/overlay"
	"github.com/primebft/prime/transport/overlay/daemon"
)

// claimTime is how long the parties hear a claim. The positive controls show that they need no longer to accept one.
const claimTime = 7 * time.Second

// liveParty is a program that hears a claim.
type liveParty struct {
	key ed25519.PrivateKey // of its connections; nil if each has a new one
	// run returns when its context ends, and reports whether the party has left the trusted epoch.
	run func(context.Context) bool
}

// showToLiveParties shows a claim to real replicas, which have no links to their peers, and to real clients and tools.
// The correct members first contradict the claim, and are then unreachable.
func (e *enumeration) showToLiveParties(c *falseClaim) map[string]bool {
	defer vfs.Mount(root, e.disk.Clone())()
	last, other := e.servers[len(e.servers)-1], e.servers[len(e.servers)-2]
	stop := e.serve(e.members)
	parties := map[string]liveParty{"running replica": e.replicaIn(last.dir, "running")}
	stop()
	correct, isControl := c.correct, len(c.correct) < len(e.members)-e.anchor.F
	if isControl { // a search ends as soon as a quorum reports no later epoch, so the others must be fewer
		correct = correct[e.anchor.K:]
	}
	stopCorrect := e.serve(correct)
	defer stopCorrect()
	c.transcript = &transcript{byKey: map[[32]byte][]byte{}}
	defer e.serveClaim(c)()

	archive := maps.Clone(other.archive)
	maps.Copy(archive, e.trusted)
	maps.Copy(parties, map[string]liveParty{
		"returning replica": e.replicaIn(other.dir, ""),
		"wiped replica":     e.replicaIn(e.install(e.newPath("wiped"), archive), ""),
		"joining replica":   e.replicaIn(e.install(e.newPath("joining"), last.archive), ""),
		"client":            e.client(), "follower": e.follower(), "manage": e.command(), "overlay node": e.overlayNode(),
	})
	duration := claimTime
	if !isControl {
		parties["machine of another change"] = e.replicaIn(e.install(e.newPath("waiting"), e.waiting), "")
		duration += claimTime
	}
	ctx, cancel := context.WithTimeout(e.t.Context(), duration)
	defer cancel()
	results := map[string]chan bool{}
	for name, party := range parties {
		result := make(chan bool, 1)
		results[name] = result
		go func() { result <- party.run(ctx) }()
	}
	vtime.Elapse(claimTime)
	stopCorrect()
	accepted := map[string]bool{}
	for name, result := range results {
		accepted[name] = <-result
	}
	e.checkHeard(c, parties)
	// A follower that has found a later epoch can wait longer than claimTime for the history that leads to it.
	asked := c.transcript.keysWith(`"ask":"ledger"`)[client.PublicKey(parties["follower"].key)]
	if !isControl || len(c.Changes) > 1 {
		accepted["follower's search"] = asked
	}
	return accepted
}

// checkHeard fails the test unless the claimed configuration was sent to the key of each party.
func (e *enumeration) checkHeard(c *falseClaim, parties map[string]liveParty) {
	heard := c.transcript.keysWith("sessions = " + claimedSessions)
	anonymous := maps.Clone(heard)
	for _, party := range parties {
		if party.key != nil {
			delete(anonymous, client.PublicKey(party.key))
		}
	}
	for name, party := range parties {
		if party.key == nil && len(anonymous) == 0 || party.key != nil && !heard[client.PublicKey(party.key)] {
			e.t.Errorf("%+v: %q has not heard the claim of %d machines", c.shape, name, len(c.by))
		}
	}
}

// changedFile reports whether the cluster.toml in a directory is no longer that of a configuration.
func changedFile(dir string, was config.Cluster) bool {
	saved, err := config.LoadCluster(filepath.Join(dir, config.ClusterFile))
	return err != nil || saved.Digest() != was.Digest()
}

// replicaIn starts a replica, and waits for a state unless that is empty. It listens on other ports than its stand-in.
func (e *enumeration) replicaIn(dir, state string) liveParty {
	peers, err := vnet.Listen("tcp", "127.0.0.1:0")
	e.must(err)
	s := &deployedReplica{dir: dir}
	cfg := e.load(s)
	was := cfg.Cluster
	e.start(s, prime.WithListeners(peers, nil), prime.WithoutClients())
	wait.Until(e.t, "the replica is "+state, func() bool { return state == "" || s.Status().State == state })
	return liveParty{cfg.Key, func(ctx context.Context) bool {
		<-ctx.Done()
		stopped := s.Err() != nil
		s.stop()
		stored, _ := vfs.Exists(fmt.Sprintf("%s/epochs/%d.json", dir, e.anchor.Epoch+1))
		rosters, err := verifier.OpenStore(dir, was.ID)
		return stopped || stored || changedFile(dir, was) || err != nil || rosters.Count(was.Epoch+1, was.Epoch+2) > 0
	}}
}

func (e *enumeration) client() liveParty {
	file := e.clusterFile("client", e.trusted)
	cfg := e.clientConfig(file, e.shared)
	return liveParty{e.shared, func(ctx context.Context) bool {
		if conn, err := client.Dial(ctx, cfg); err == nil {
			<-ctx.Done()
			_ = conn.Close()
		}
		return changedFile(filepath.Dir(file), e.anchor)
	}}
}

func (e *enumeration) follower() liveParty {
	file := e.clusterFile("follower", e.trusted)
	key := client.NewKey() // stand-ins admit no reader, so it need not be listed
	f := e.startFollower(file, key)
	return liveParty{key, func(ctx context.Context) bool {
		defer f.Close()
		<-ctx.Done()
		return f.Err() != nil || f.Status().Cluster.Epoch != e.anchor.Epoch || changedFile(filepath.Dir(file), e.anchor)
	}}
}

// command starts a reconfiguration in each phase, and ends it when it has found the running epoch.
func (e *enumeration) command() liveParty {
	manager := e.managerWith(e.trusted)
	return liveParty{nil, func(ctx context.Context) (accepted bool) {
		for ctx.Err() == nil {
			phase, cancel := context.WithTimeout(ctx, claimTime+time.Second)
			_, _ = manager.Reconfigure(phase, manage.Change{Adjust: func(running config.Cluster, _ *config.Edits) error {
				accepted = accepted || running.Epoch != e.anchor.Epoch
				return errStandIn
			}}, e.operator)
			<-phase.Done()
			cancel()
		}
		return accepted || changedFile(manager.Dir, e.anchor)
	}}
}

func (e *enumeration) newOverlayNode() dirFiles {
	site := topology.Site{Name: "site"}
	for _, r := range e.anchor.Replicas {
		site.Replicas = append(site.Replicas, r.ID)
	}
	network, keys, err := topology.New(topology.Topology{Name: "overlay", Sites: []topology.Site{site},
		Nodes: []topology.Node{{ID: 1, Site: site.Name, Addresses: []string{"127.0.0.2:7000"}}}})
	e.must(err)
	network.Sign(e.operator)
	dir := e.newPath("overlay")
	e.must(topology.Create(dir, network, reconfig.Operators(e.operators()), keys))
	files := e.read(filepath.Join(dir, "n1"))
	maps.Copy(files, e.trusted)
	return files
}

// overlayNode runs a node to which an unknown key connects in each phase.
func (e *enumeration) overlayNode() liveParty {
	dir := e.install(e.newPath("node"), e.node)
	key, err := config.ReadKey(filepath.Join(dir, topology.KeyFile))
	e.must(err)
	return liveParty{key, func(ctx context.Context) bool {
		err := daemon.Run(ctx, daemon.Options{Dir: dir, Logger: partyLogger(dir),
			Prepare: func(o *overlay.NodeOptions) error {
				o.Knock()
				time.AfterFunc(claimTime+time.Second, o.Knock)
				return nil
			}})
		if err != nil {
			e.t.Error(err)
		}
		return changedFile(dir, e.anchor)
	}}
}
