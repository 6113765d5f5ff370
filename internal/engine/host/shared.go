package host

import (
	"crypto/ed25519"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/catchup"
	"github.com/primebft/prime/internal/core/preorder"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/threshold"
)

// Shared is everything that the replicas of one epoch must do alike: the execution rules, the limits, the largest
// frames, the end of the epoch and the keys that may not submit. It is derived from cluster.toml alone, has no optional
// part, and does not change. It is safe for concurrent use.
type Shared struct {
	cluster      config.Cluster
	rules        *rules.Rules
	group        group.Group
	limits       core.Limits // without the three fields that Local has
	incarnations []uint32
	epoch        rules.Epoch
	ballot       *reconfig.Ballot
	silent       map[wire.ClientID]bool
	requesters   requesters
}

// checkpointTime is the ordered time after which a checkpoint is due although little was executed. The messages of an
// hour in which nothing is ordered take about 30 MB of log.
const checkpointTime = time.Hour

// NewShared derives the shared settings from a cluster's configuration. It does not validate the configuration.
func NewShared(c config.Cluster) (*Shared, error) {
	s := &Shared{cluster: c, silent: silentKeys(c), requesters: requestersOf(c)}
	var err error
	if s.rules, err = rules.Of(c.Rules); err != nil {
		return nil, fmt.Errorf("%s: %w", config.ClusterFile, err)
	}
	if s.epoch, err = rules.EpochOf(c); err != nil {
		return nil, err
	}
	if s.ballot, err = reconfig.NewBallot(c); err != nil {
		return nil, err
	}
	l, rates := c.Limits, c.Rates()
	s.group = s.epoch.Group
	s.incarnations = slices.Repeat([]uint32{1}, s.group.N()) // a replica with a new key gets a new epoch instead
	s.limits = core.Limits{
		UpdateBytes: l.UpdateBytes, RequestBytes: l.RequestBytes, RequestUpdates: l.RequestUpdates, InFlight: l.InFlight,
		Sessions: l.Sessions, SessionWindow: l.SessionWindow, OrdinalWindow: l.OrdinalWindow, History: l.History,
		CheckpointOrdinals: l.CheckpointOrdinals, CheckpointBytes: l.CheckpointBytes, Recon: l.Recon,
		NamedBytes: l.NamedBytes, UpdateRate: rates.Updates,
		OriginRate: rates.Origin, ProposalRate: rates.Proposals, CheckpointInterval: rates.Checkpoint,
	}
	if l.CheckpointOrdinals > 0 {
		s.limits.CheckpointTime = checkpointTime
	}
	return s, nil
}

// Scale replaces constants of the program, so that a simulation reaches in seconds what takes a cluster hours.
type Scale struct {
	CheckpointTime time.Duration // ordered time after which a checkpoint is due; 0: never
	SessionGrace   time.Duration // replaces session.Grace; 0 keeps it
	Incarnations   []uint32      // by group.ID.Index; nil keeps them
	Program        *rules.Rules  // the same rules as an earlier release implemented them; nil keeps the current ones
}

// Scaled returns a copy of s with other constants. Only the simulator may call it.
func (s *Shared) Scaled(by Scale) *Shared {
	scaled := *s
	scaled.limits.CheckpointTime, scaled.limits.SessionGrace = by.CheckpointTime, by.SessionGrace
	if by.Incarnations != nil {
		scaled.incarnations = by.Incarnations
	}
	if by.Program != nil {
		scaled.rules = by.Program
	}
	return &scaled
}

// Rules returns the protocol version of the cluster.
func (s *Shared) Rules() *rules.Rules { return s.rules }

// Group returns the size and the quorums of the cluster.
func (s *Shared) Group() group.Group { return s.group }

// Limits returns the limits that are equal at all replicas. The fields that Local sets are 0.
func (s *Shared) Limits() core.Limits { return s.limits }

// Ballot returns the judge of which updates end the epoch.
func (s *Shared) Ballot() *reconfig.Ballot { return s.ballot }

// Silences reports whether updates under a key are left out of the stream (replicas_submit = false).
func (s *Shared) Silences(key wire.ClientID) bool { return s.silent[key] }

// Header returns the header of a replica's messages.
func (s *Shared) Header(id group.ID) wire.Header {
	return wire.Header{Sender: id, Epoch: s.cluster.Epoch, Incarnation: s.incarnations[id.Index()]}
}

// Wire returns the limits of the messages that a replica accepts from its peers.
func (s *Shared) Wire() wire.Limits {
	c, l, n := &s.cluster, s.limits, s.group.N()
	return wire.Limits{
		N: n, UpdateBytes: l.UpdateBytes, RequestBytes: l.RequestBytes, RequestUpdates: l.RequestUpdates,
		AckParts: preorder.MaxAckParts, Wants: preorder.MaxWants, SignedUpdates: c.Auth == config.AuthClient,
		Threshold: c.Proof != "" && c.Proof != config.ProofList, Plain: rules.Plain(s.rules.Number),
		Window: core.ViewWindow(l), Recalls: core.MaxRecalls, Enough: s.group.OneCorrect(), Lane: core.LaneWindow(l),
		Links: catchup.MaxLinks, SegmentBytes: catchup.SegmentBytes, NamedBytes: core.NamedBytes(s.rules.Number, n, l),
		Batches: c.Auth == config.AuthClient && feature.SignedBatches.In(s.rules.Number),

		OneCertificate: feature.ChargedWork.In(s.rules.Number),
	}
}

// MaxFrames returns the size in bytes of the largest TIMELY message and of the largest message of any class.
func (s *Shared) MaxFrames() (timely, all int) {
	l := s.Wire()
	for k := wire.KindPreorderRequest; k <= wire.LastKind; k++ {
		all = max(all, l.MaxFrame(k))
	}
	return l.MaxTimely(), all
}

// Keyring returns the public keys of the epoch. shares is nil unless the cluster's proofs are threshold signatures.
func (s *Shared) Keyring(shares threshold.Group) (*sign.Keyring, error) {
	c, n := &s.cluster, s.group.N()
	if s.Wire().Threshold != (shares != nil) {
		return nil, fmt.Errorf("the key shares do not match proof = %q in %s", c.Proof, config.ClusterFile)
	}
	m := sign.Membership{
		Cluster: c.ID, Config: c.Digest(), Group: s.group, Epoch: c.Epoch, Incarnations: s.incarnations,
		Replicas: make([]ed25519.PublicKey, n), Permanent: make([][]byte, n), AnyClient: c.AnyClient,
		ClientAuth: c.Auth == config.AuthClient, Threshold: shares, Plain: rules.Plain(s.rules.Number),
		OneCertificate: s.Wire().OneCertificate,
	}
	for _, r := range c.Replicas {
		m.Replicas[r.ID-1], m.Permanent[r.ID-1] = r.PublicKey, r.Identity
	}
	for _, id := range c.Clients {
		m.Clients = append(m.Clients, id)
	}
	return sign.NewKeyring(m)
}

// Verifier returns a verifier of peers' messages that also checks the reconfiguration certificates in their updates,
// so that the core does not have to. cache is the number of verified summaries that it remembers.
func (s *Shared) Verifier(keys *sign.Keyring, scheme sign.Scheme, cache int) *sign.Verifier {
	v := sign.NewVerifier(keys, scheme, cache)
	v.Examine(s.ballot.Examine)
	return v
}
