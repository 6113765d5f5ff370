package replica

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/reader"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/storage"
)

// epochRuntime is the replica in one epoch of its cluster.
type epochRuntime struct {
	cfg        config.Config
	plan       membership.Plan
	group      group.Group
	node       *node.Node
	gateway    *gateway.Gateway // nil if it serves no clients
	asked      *gateway.Asked   // what other replicas ask at the port for replicas
	readers    *reader.Server
	ports      ports
	barriers   barriers
	trials     trials       // of changes that may begin the next epoch
	attested   attestations // checkpoints that it has signed for backups
	lifecycle  *lifecycle
	comparison atomic.Pointer[comparison] // with its peers; nil until the epoch runs
	fatal      error                      // with which the lifecycle has decided to end the replica
	// stateLost is closed when it is known that the replica has forgotten what it signed in this epoch.
	stateLost chan struct{}
}

// begin starts the replica's node in an epoch. heir is what goes on from the epoch before; nil: the process
// has begun.
func (o *opening) begin(cfg config.Config, a app.Application, plan membership.Plan, changes *reconfig.Chain,
	roll *reconfig.Roll, heir *node.Heir) (*epochRuntime, error) {
	if err := delivery.CheckVersion(a, cfg.Cluster.ApplicationVersion, false); err != nil {
		return nil, fmt.Errorf("r%d cannot run epoch %d: %w", cfg.Node.ID, cfg.Cluster.Epoch, err)
	}
	g, err := cfg.Cluster.Group()
	if err != nil {
		return nil, err
	}
	o.reserve(cfg.Cluster)
	asked := gateway.NewAsked(o.Log)
	net, err := o.connect(cfg, asked)
	if err != nil {
		return nil, err
	}
	t := &epochRuntime{cfg: cfg, plan: plan, group: g, asked: asked, ports: newPorts(cfg.Cluster),
		stateLost: make(chan struct{})}
	t.lifecycle, err = o.newLifecycle(cfg, a, changes, roll)
	if err != nil {
		return nil, errors.Join(err, net.Close())
	}
	if plan.Role != membership.Signs {
		close(t.stateLost)
	}
	t.node, err = node.Open(cfg, a, node.Options{
		Dir: o.dir, Plan: plan, Vouch: t.lifecycle.confirmMemory,
		Transport: net, Log: o.Log, Threshold: o.Threshold, Check: o.Check, Wrap: o.Machine,
		Disk: o.Disk, Changes: changes, Heir: heir, Troubles: o.lacks, Files: o.files, Newest: t.lifecycle.newest,
	})
	if err != nil {
		asked.Close()
	}
	if errors.Is(err, storage.ErrForeign) {
		return nil, fmt.Errorf("%w; or %s was edited after the first start, in something other than addresses: restore "+
			"the previous file, which the other replicas also have", err, config.ClusterFile)
	}
	if err != nil {
		return nil, err
	}
	t.readers = reader.NewServer(cfg.Cluster, t.node)
	return t, nil
}

// scheme is what clients sign their updates with; nil: they do not.
func (t *epochRuntime) scheme() (sign.Scheme, error) {
	if t.cfg.Cluster.Auth != config.AuthClient {
		return nil, nil
	}
	return sign.ForRule(t.cfg.Cluster.Verification)
}

// serve begins to take clients' updates, and to answer other replicas.
func (t *epochRuntime) serve(r *Replica) error {
	t.asked.Begin(member{t, r}.servePeerPort)
	if r.opening.clients == nil {
		return nil
	}
	l, err := r.opening.clients.lease()
	if err != nil {
		return err
	}
	cfg, admission := t.gatewayConfig(r), t.node.Admission()
	cfg.Capacity = admission.Capacity
	t.gateway, err = gateway.Start(l, cfg, backend{t.node, admission})
	return err
}

func (t *epochRuntime) gatewayConfig(r *Replica) gateway.Config {
	self, keyring, verifier := group.ID(t.cfg.Node.ID), t.node.Keyring(), t.node.Verifier()
	network, ballot := t.cfg.Node.Network, t.node.Ballot()
	conns, handshakes := admitted(descriptorLimit(), &t.cfg)
	return gateway.Config{
		Cluster: t.cfg.Cluster.ID, Epoch: t.cfg.Cluster.Epoch, Replica: self, Group: t.group, Key: t.cfg.Key,
		Admit:         func(c wire.ClientID) bool { return keyring.Admits(&c, self) && !t.node.Silences(c) },
		AdmitReader:   func(c wire.ClientID) bool { return t.cfg.Cluster.AdmitsReader(c) },
		Listed:        func(c wire.ClientID) bool { return t.ports.listed[c] },
		SignedUpdates: t.cfg.Cluster.Auth == config.AuthClient,
		Votes:         ballot.Claims,
		Verify: func(u *wire.Update) bool {
			return verifier.VerifyUpdate(self, u) == nil && !ballot.False(u)
		},
		UpdateBytes: t.cfg.Cluster.Limits.UpdateBytes, Window: t.cfg.Cluster.Limits.SessionWindow,
		Conns: conns, Handshakes: handshakes, HandshakeTimeout: network.Handshake,
		Log: r.opening.Log, Operator: member{t, r}.serveClientPort,
	}
}

// end ends what serves clients and answers other replicas.
func (t *epochRuntime) end() error {
	t.endReading()
	t.asked.Close()
	if t.gateway == nil {
		return nil
	}
	return t.gateway.Close()
}

// move ends what serves clients in this epoch, because the next one begins. Other replicas are answered until end.
func (t *epochRuntime) move() {
	t.endReading()
	if t.gateway != nil {
		_ = t.gateway.Move()
	}
}
