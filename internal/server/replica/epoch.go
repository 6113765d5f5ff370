package replica

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	updates "github.com/primebft/prime/internal/rpc/admission"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/reader"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/storage"
)

// epochRuntime is the part of a replica that ends with its epoch: the node, the endpoints and the membership machine.
type epochRuntime struct {
	cfg    config.Config
	plan   membership.Plan
	group  group.Group
	scheme sign.Scheme // with which clients sign; nil if they do not
	node   *node.Node
	since  uint32 // this run has been in every epoch from that one on, with only ordinary changes between them

	gateway  *gateway.Gateway // nil if the replica serves no clients
	asked    *gateway.Asked   // serves requests at the peer port
	readers  *reader.Server
	ports    ports
	barriers barriers
	trials   *trials      // of changes that may begin the next epoch
	attested attestations // checkpoints that the replica has signed for backups

	trialPorts trialPorts
	lifecycle  *lifecycle
	comparison atomic.Pointer[comparison] // with the peers; nil until runEpoch
	left       atomic.Bool                // leaveEpoch has returned the unfinished updates to their clients
	aborted    chan error                 // see abort
	workers    sync.WaitGroup             // may write to the data directory; they end after runEpoch
}

// openEpoch opens the node of an epoch. previous is nil in the first epoch of this run. If it succeeds, the caller must
// call startEpoch.
func (r *Replica) openEpoch(cfg config.Config, plan membership.Plan, previous *epochRuntime) (*epochRuntime, error) {
	o := r.opening
	err := delivery.CheckVersion(r.app, cfg.Cluster.ApplicationVersion, false)
	if err != nil {
		return nil, fmt.Errorf("r%d cannot run epoch %d: %w", cfg.Node.ID, cfg.Cluster.Epoch, err)
	}
	t := &epochRuntime{cfg: cfg, plan: plan, asked: gateway.NewAsked(o.Log), since: cfg.Cluster.Epoch,
		aborted: make(chan error, 1), trials: newTrials()}
	if t.group, err = cfg.Cluster.Group(); err == nil && cfg.Cluster.Auth == config.AuthClient {
		t.scheme, err = sign.ForRule(cfg.Cluster.Verification)
	}
	if err == nil {
		t.lifecycle, err = r.newLifecycle(cfg, plan)
	}
	if err != nil {
		return nil, o.refuse(err)
	}
	options := node.Options{
		Plan: plan, Log: o.Log, Newest: t.lifecycle.findCheckpoint,
		Dir: o.dir, Changes: r.changes, Applier: r.applier, Replies: r.replies, Storage: &r.storage,
		Updates: r.updates, Troubles: o.lacks, Files: o.files, Asker: o.asker(cfg),
		Threshold: o.Threshold, Disk: o.Disk, Check: o.Check, Wrap: o.Machine, Scheme: o.Scheme,
	}
	if o.Tick != nil {
		options.Tick = *o.Tick
	}
	if previous != nil {
		options.Ended = host.Ended{Epoch: previous.cfg.Cluster.Epoch, Ending: previous.node.Ending()}
		options.SpareSegment = previous.node.TakeSpareSegment()
	}
	o.reserve(cfg.Cluster)
	if options.Transport, err = o.connect(cfg, t.asked); err == nil {
		t.node, err = node.Open(r.ctx, cfg, r.app, options)
	}
	if errors.Is(err, storage.ErrForeign) {
		err = fmt.Errorf("%w; or %s was edited after the first start, in something other than addresses: restore "+
			"the previous file, which the other replicas also have", err, config.ClusterFile)
	}
	if err != nil {
		t.asked.Close()
		return nil, err
	}
	if previous != nil {
		t.node.Admission().Inherit(previous.node.Admission())
	}
	r.changes.Archive(cfg.Cluster.Epoch)
	o.checkForgery(cfg)
	t.ports = newPorts(cfg, o.uplink)
	t.readers = reader.NewServer(cfg.Cluster, t.node,
		reader.ServerOptions{Network: cfg.Node.Network, Pins: &r.storage.Pins, Uplink: o.uplink})
	return t, nil
}

// startEpoch starts the node, and begins to serve peers and clients.
func (r *Replica) startEpoch(t *epochRuntime) error {
	t.node.Start(node.Hooks{CheckState: t.lifecycle.checkState, EndingChanged: t.lifecycle.Wake,
		AbortUpdates: r.own.GiveUp, Submit: r.own.Post})
	t.asked.Begin(member{t, r}.servePeerPort)
	if r.opening.clients == nil {
		return nil
	}
	l, err := r.opening.clients.lease()
	if err != nil {
		return err
	}
	t.gateway, err = gateway.Start(l, t.gatewayConfig(r), backend{t.node})
	return err
}

// abort stops the replica with an error, unless it is already leaving this epoch. It never blocks.
func (t *epochRuntime) abort(err error) {
	select {
	case t.aborted <- err:
	default:
	}
}

// closeEndpoints disconnects clients, readers, operators and asking peers, and waits for their handlers.
func (t *epochRuntime) closeEndpoints() error {
	t.readers.Close()
	t.barriers.close()
	t.asked.Close()
	if t.gateway == nil {
		return nil
	}
	return t.gateway.Close()
}

func (t *epochRuntime) gatewayConfig(r *Replica) gateway.Config {
	self, keyring, verifier := group.ID(t.cfg.Node.ID), t.node.Keyring(), t.node.Verifier()
	network, ballot := t.cfg.Node.Network, t.node.Ballot()
	conns, handshakes := admitted(descriptorLimit(), &t.cfg)
	submits := func(c wire.ClientID) bool { return keyring.Admits(&c, self) && !t.node.Silences(c) && !t.retired(c) }
	_, clientsQuery := r.app.(app.CallerQuerier) // it decides what each key sees
	clientsQuery = clientsQuery && feature.Readers.In(t.cfg.Cluster.Rules)
	return gateway.Config{
		Cluster: t.cfg.Cluster.ID, Epoch: t.cfg.Cluster.Epoch, Replica: self, Group: t.group, Key: t.cfg.Key,
		Admit:         submits,
		AdmitReader:   func(c wire.ClientID) bool { return t.cfg.Cluster.AdmitsReader(c) || clientsQuery && submits(c) },
		Listed:        func(c wire.ClientID) bool { return t.ports.listed[c] != unlistedKey },
		SignedUpdates: t.cfg.Cluster.Auth == config.AuthClient,
		Votes:         ballot.Claims,
		Verify: func(batch wire.Batch) bool {
			valid := verifier.VerifyBatch(self, batch) == nil
			for i := range batch {
				valid = valid && !ballot.False(&batch[i])
			}
			return valid
		},
		BatchUpdates: t.node.BatchLimits().Updates,
		UpdateBytes:  t.cfg.Cluster.Limits.UpdateBytes, Window: t.cfg.Cluster.Limits.SessionWindow,
		RefuseOversized: t.node.RefuseOversized, Since: t.since, KeyRuns: t.node.KeyRuns(),
		Conns: conns, Handshakes: handshakes, HandshakeTimeout: network.Handshake, RoundTrip: t.node.RoundTrip,
		Pacer: t.ports.pacer, Paced: t.ports.paced, Known: &r.known,
		Log: r.opening.Log, Operator: member{t, r}.serveClientPort, Serves: r.opening.results.await,
		Idle: r.idle, AnswerIdle: member{t, r}.answerIdle, LatencyBound: t.node.LeastBound(),
	}
}

// retired reports whether a key is the replica's first one, and a device has taken its place. It still names the
// built-in client, but an evicted intruder may have a copy.
func (t *epochRuntime) retired(key wire.ClientID) bool {
	self, _ := t.cfg.Cluster.Replica(t.cfg.Node.ID)
	return len(self.DeviceKey) > 0 && string(self.Identity) == string(key[:])
}

// backend adapts the node to the client port.
type backend struct{ node *node.Node }

func (b backend) Admission() *updates.Queue { return b.node.Admission() }

func (b backend) Submit(batch wire.Batch) error {
	if b.node.Joining() { // the client then turns to another replica at once
		return gateway.ErrClosed
	}
	switch err := b.node.SubmitBatch(batch); {
	case err == nil:
		return nil
	case errors.Is(err, node.ErrOversized):
		return gateway.ErrOversized
	case errors.Is(err, node.ErrFalseDecision):
		return gateway.ErrUnsigned
	case errors.Is(err, node.ErrClosed):
		return gateway.ErrClosed
	}
	return gateway.ErrOverloaded
}

func (b backend) Replies() *reply.Store { return b.node.Replies() }

func (b backend) Numbers(client wire.ClientID, then func(uint64)) { b.node.Numbers(client, then) }
