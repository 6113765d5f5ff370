package sim

import (
	"crypto/ed25519"
	"fmt"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/threshold"
)

// setup is what the replicas of one epoch have in common. As in production, it is derived from the cluster's
// configuration by host.NewShared.
type setup struct {
	cluster  config.Cluster
	scale    host.Scale
	shared   *host.Shared
	group    group.Group
	rules    *rules.Rules
	wire     wire.Limits
	scheme   sign.Scheme
	keyring  *sign.Keyring
	verifier *sign.Verifier // its answers do not depend on the replica, so all share one

	partBytes int                // size of the pieces in which a snapshot of the protocol state is logged
	forced    *reconfig.Document // the forced reconfiguration that began the epoch; nil if none did
}

// newSetup derives the setup of a cluster. shares is nil unless the cluster's proofs are threshold signatures.
func newSetup(c config.Cluster, scale host.Scale, scheme sign.Scheme, shares threshold.Group) (*setup, error) {
	shared, err := host.NewShared(c)
	if err != nil {
		return nil, err
	}
	shared = shared.Scaled(scale)
	s := &setup{cluster: c, scale: scale, shared: shared, group: shared.Group(), rules: shared.Rules(),
		wire: shared.Wire(), scheme: scheme, partBytes: host.PartBytes}
	if s.keyring, err = shared.Keyring(shares); err != nil {
		return nil, err
	}
	s.verifier = shared.Verifier(s.keyring, scheme, 64*s.group.N())
	return s, nil
}

// runBy returns the same setup for a replica that runs the program of an earlier release.
func (s setup) runBy(program *rules.Rules) *setup {
	s.scale.Program = program
	s.shared, s.rules = s.shared.Scaled(s.scale), program
	return &s
}

// accepts reports whether the replicas accept a message that a peer sends them.
func (s *setup) accepts(from group.ID, env *wire.Envelope) bool {
	got, err := s.wire.Decode(env.Raw)
	return err == nil && sign.MayBring(from, got) && s.verifier.Verify(got) == nil
}

// newCluster returns the configuration of a cluster that never changes, and the private keys of its replicas. Unless
// realKeys is set, the keys work only with checksum.
func newCluster(g group.Group, number int, l config.Limits, realKeys bool) (config.Cluster, []ed25519.PrivateKey) {
	c := config.Cluster{Name: "simulated", Epoch: epoch, Rules: number, F: g.F(), K: g.K(), Auth: config.AuthReplica,
		Verification: config.VerificationRule, Proof: config.ProofList, AnyClient: true, Limits: l}
	copy(c.ID[:], "a simulated cluster")
	keys := make([]ed25519.PrivateKey, g.N())
	for i := range keys {
		keys[i] = replicaKey(group.FromIndex(i), realKeys)
		c.Replicas = append(c.Replicas, config.Replica{ID: i + 1, PublicKey: keys[i].Public().(ed25519.PublicKey)})
	}
	return c, keys
}

// replicaKey returns the private key of a replica of such a cluster.
func replicaKey(id group.ID, realKeys bool) ed25519.PrivateKey {
	return privateKey(fmt.Sprintf("replica %d", id.Index()), realKeys)
}

// clusterLimits splits the limits of a plan into the [limits] of cluster.toml and the constants that simulations
// shrink.
func clusterLimits(l core.Limits) (config.Limits, host.Scale) {
	return config.Limits{
		UpdateBytes: l.UpdateBytes, RequestBytes: l.RequestBytes, RequestUpdates: l.RequestUpdates, InFlight: l.InFlight,
		Sessions: l.Sessions, SessionWindow: l.SessionWindow, OrdinalWindow: l.OrdinalWindow, History: l.History,
		CheckpointOrdinals: l.CheckpointOrdinals, CheckpointBytes: l.CheckpointBytes, Recon: l.Recon,
		NamedBytes: l.NamedBytes,
	}, host.Scale{CheckpointTime: l.CheckpointTime, SessionGrace: l.SessionGrace}
}

// localSettings returns the settings of a replica whose node.toml is n, by the production mapping.
func localSettings(id group.ID, n config.Node, c config.Cluster) host.Local {
	n.ID = int(id)
	l := host.LocalOf(n, c)
	l.Seed[0] = byte(id)
	return l
}

// smallQueues are the queues of a simulated replica, unless its local settings are drawn. A size of 0 leaves the choice
// to the core.
var smallQueues = config.Queues{SubmitBytes: 64 << 10, WatchBytes: 16 << 10, DeliverBytes: 64 << 10,
	ReplyBytes: 1 << 20}

// smallNode returns the node.toml of the LAN preset, with queues that suit the small limits of a simulated cluster.
func smallNode() config.Node {
	n := config.LAN()
	n.Queues = smallQueues
	return n
}
