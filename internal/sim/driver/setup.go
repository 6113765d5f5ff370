package driver

import (
	"crypto/ed25519"
	"fmt"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/kernel"
	"github.com/primebft/prime/threshold"
)

// Setup is what the replicas of one epoch have in common. As in production, it is derived from the cluster's
// configuration by host.NewShared.
type Setup struct {
	Cluster  config.Cluster
	Scale    host.Scale
	Shared   *host.Shared
	Group    group.Group
	Rules    *rules.Rules
	Wire     wire.Limits
	Scheme   sign.Scheme
	Keyring  *sign.Keyring
	Verifier *sign.Verifier // its answers do not depend on the replica, so all share one

	PartBytes int                // size of the pieces in which a snapshot of the protocol state is logged
	Forced    *reconfig.Document // the forced reconfiguration that began the epoch; nil if none did
}

// NewSetup derives the setup of a cluster. shares is nil unless the cluster's proofs are threshold signatures.
func NewSetup(c config.Cluster, scale host.Scale, scheme sign.Scheme, shares threshold.Group) (*Setup, error) {
	shared, err := host.NewShared(c)
	if err != nil {
		return nil, err
	}
	shared = shared.Scaled(scale)
	s := &Setup{Cluster: c, Scale: scale, Shared: shared, Group: shared.Group(), Rules: shared.Rules(),
		Wire: shared.Wire(), Scheme: scheme, PartBytes: host.PartBytes}
	if s.Keyring, err = shared.Keyring(shares); err != nil {
		return nil, err
	}
	s.Verifier = shared.Verifier(s.Keyring, scheme, 64*s.Group.N())
	return s, nil
}

// RunBy returns the same setup for a replica that runs the program of an earlier release.
func (s Setup) RunBy(program *rules.Rules) *Setup {
	s.Scale.Program = program
	s.Shared, s.Rules = s.Shared.Scaled(s.Scale), program
	return &s
}

// Accepts reports whether the replicas accept a message that a peer sends them.
func (s *Setup) Accepts(from group.ID, env *wire.Envelope) bool {
	got, err := s.Wire.Decode(env.Raw)
	return err == nil && sign.MayBring(from, got) && s.Verifier.Verify(got) == nil
}

// Signed returns an update with its client's signature, if the cluster needs one. The scheme must be kernel.Checksum.
func (s *Setup) Signed(u wire.Update) wire.Update {
	if s.Wire.SignedUpdates {
		sign.SignUpdate(s.Scheme, slices.Concat(u.Client[:], u.Client[:]), s.Cluster.ID, &u)
	}
	return u
}

// NewCluster returns the configuration of a cluster that never changes, and the private keys of its replicas. Unless
// realKeys is set, the keys work only with checksum.
func NewCluster(g group.Group, number int, l config.Limits, realKeys bool) (config.Cluster, []ed25519.PrivateKey) {
	c := config.Cluster{Name: "simulated", Epoch: kernel.FirstEpoch, Rules: number, F: g.F(), K: g.K(),
		Auth:         config.AuthReplica,
		Verification: config.VerificationRule, Proof: config.ProofList, AnyClient: true, Limits: l}
	copy(c.ID[:], "a simulated cluster")
	keys := make([]ed25519.PrivateKey, g.N())
	for i := range keys {
		keys[i] = ReplicaKey(group.FromIndex(i), realKeys)
		c.Replicas = append(c.Replicas, config.Replica{ID: i + 1, PublicKey: keys[i].Public().(ed25519.PublicKey)})
	}
	return c, keys
}

// ReplicaKey returns the private key of a replica of such a cluster.
func ReplicaKey(id group.ID, realKeys bool) ed25519.PrivateKey {
	return kernel.PrivateKey(fmt.Sprintf("replica %d", id.Index()), realKeys)
}

// ClusterLimits splits the limits of a plan into the [limits] of cluster.toml and the constants that simulations
// shrink.
func ClusterLimits(l core.Limits) (config.Limits, host.Scale) {
	return config.Limits{
		UpdateBytes: l.UpdateBytes, RequestBytes: l.RequestBytes, RequestUpdates: l.RequestUpdates, InFlight: l.InFlight,
		Sessions: l.Sessions, SessionWindow: l.SessionWindow, OrdinalWindow: l.OrdinalWindow, History: l.History,
		CheckpointOrdinals: l.CheckpointOrdinals, CheckpointBytes: l.CheckpointBytes, Recon: l.Recon,
		NamedBytes: l.NamedBytes, UpdateRate: l.UpdateRate,
		OriginRate: l.OriginRate, ProposalRate: l.ProposalRate, CheckpointInterval: l.CheckpointInterval,
	}, host.Scale{CheckpointTime: l.CheckpointTime, SessionGrace: l.SessionGrace}
}

// LocalSettings returns the settings of a replica whose node.toml is n, by the production mapping.
func LocalSettings(id group.ID, n config.Node, c config.Cluster) host.Local {
	n.ID = int(id)
	l := host.LocalOf(n, c)
	l.Seed[0] = byte(id)
	return l
}

// SmallQueues are the queues of a simulated replica, unless its local settings are drawn. A size of 0 leaves the choice
// to the core.
var SmallQueues = config.Queues{SubmitBytes: 64 << 10, WatchBytes: 16 << 10, DeliverBytes: 64 << 10,
	ReplyBytes: 1 << 20}

// SmallNode returns the node.toml of the LAN preset, with queues that suit the small limits of a simulated cluster.
func SmallNode() config.Node {
	n := config.LAN()
	n.Queues = SmallQueues
	return n
}

// Unrestrained returns the setup of a generated adversary. Its core has far wider windows and rates than correct
// replicas, and makes a request of every update. Its messages are still signed and decoded as theirs are.
func (s Setup) Unrestrained() *Setup {
	c := s.Cluster
	c.Limits.InFlight, c.Limits.RequestUpdates = 4*s.Wire.Lane, 1
	c.Limits.OriginRate, c.Limits.UpdateRate, c.Limits.ProposalRate = 1<<40, 1_000_000_000, 1_000_000
	if s.SurvivesOverruns() {
		c.Limits.OrdinalWindow = 4 * s.Wire.Window
	}
	if shared, err := host.NewShared(c); err == nil { // it has accepted the same cluster with other limits
		s.Shared = shared.Scaled(s.Scale)
	}
	return &s
}

// SurvivesOverruns reports whether replicas ask again for ordinals beyond their window. The frozen core of rules 1
// does not (docs/security/threat-model.md), so the adversary leaves that known fault alone.
func (s *Setup) SurvivesOverruns() bool { return s.Rules.Number > 1 }
