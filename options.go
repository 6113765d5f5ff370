package prime

import (
	"log/slog"
	"net"

	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/server/replica"
	"github.com/primebft/prime/internal/sys/build"
	"github.com/primebft/prime/storage/file"
	"github.com/primebft/prime/threshold"
	"github.com/primebft/prime/transport"
)

// Option changes how a replica is opened.
type Option func(*options)

type options replica.Options

// WithTransport connects the replica with its peers by t instead of TLS links; the replica starts and closes it. Tests use
// transport/memory.
//
// The transport carries only the ordering protocol of one epoch. The replica therefore refuses to vote for a
// reconfiguration or key rotation, and stops with ErrEpochEnded if the other replicas decide one. Barriers, resets and
// the check for lost state use the replicas' client ports. With WithoutClients as well, Open refuses with ErrStateLoss
// a data directory that is a copy, or is neither new nor has a log.
func WithTransport(t transport.Transport) Option { return func(o *options) { o.Transport = t } }

// WithWrappedTransport makes the replica use what wrap returns in place of its transport, for example one that emulates other
// links. If wrap fails, the replica does not start; otherwise what it returns owns what it was given.
func WithWrappedTransport(wrap func(transport.Transport) (transport.Transport, error)) Option {
	return func(o *options) { o.WrapLinks = wrap }
}

// WithLogger makes the replica log to l. The default, and nil, logs nothing.
func WithLogger(l *slog.Logger) Option { return func(o *options) { o.Log = l } }

// WithListeners gives the replica sockets that already listen, for peers and for clients, instead of the configured
// addresses. Either may be nil. The replica closes them.
func WithListeners(peers, clients net.Listener) Option {
	return func(o *options) {
		if peers != nil {
			o.Peers = peers
		}
		if clients != nil {
			o.Clients = clients
		}
	}
}

// WithoutClients opens no port for clients: only the program itself submits. Other replicas ask this one at its port
// for replicas what they need to know when the cluster changes, or when one has lost its disk. With WithTransport, or
// on an overlay network without direct links, there is no such port: see WithTransport.
func WithoutClients() Option { return func(o *options) { o.NoClients = true } }

// WithControlSocket makes Open fail if the replica cannot serve control.sock in its folder, by which prime status,
// watch and submit reach it. Without this option a replica serves the socket if it can, and logs why if not.
func WithControlSocket() Option { return func(o *options) { o.Control = replica.ControlAlways } }

// WithoutControlSocket opens no socket in the replica's folder. Only the folder's owner and root could use it.
func WithoutControlSocket() Option { return func(o *options) { o.Control = replica.ControlNever } }

// WithTroubles lets the program add what it lacks itself to Status.Troubles: known is asked each time.
func WithTroubles(known func() []Trouble) Option { return func(o *options) { o.Troubles = known } }

// WithThreshold gives the replica the threshold signature scheme of a cluster whose setting proof asks for one, for example
// bls.Scheme{} of package threshold/bls. In a cluster whose proofs are lists it makes no difference. It is an option, so that
// programs that do not need such a scheme do not contain it.
func WithThreshold(s threshold.Scheme) Option { return func(o *options) { o.Threshold = s } }

// WithChecks verifies the costly invariants of the protocol too, at every step.
func WithChecks() Option { return func(o *options) { o.Check = true } }

// WithMachine puts something around the protocol core. It is for this project's own command, which lets replicas misbehave in
// demonstrations; other programs have no name for what it takes.
func WithMachine(wrap node.Wrap) Option { return func(o *options) { o.Machine = wrap } }

// WithDisk keeps the replica's log on d instead of the machine's disk: one that is slow, for example, or that fails, as
// package storage/fault has it.
func WithDisk(d file.Disk) Option { return func(o *options) { o.Disk = d } }

func newOptions(list []Option) replica.Options {
	o := options{Version: build.Known().String()}
	for _, set := range list {
		if set != nil {
			set(&o)
		}
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	return replica.Options(o)
}
