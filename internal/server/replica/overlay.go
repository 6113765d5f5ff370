package replica

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/tomlfile"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/transport"
	"github.com/primebft/prime/transport/overlay"
)

// beside adds the overlay network to the direct links, or replaces them by it, if node.toml says so.
func (o *opening) beside(cfg config.Config, direct transport.Transport) (transport.Transport, error) {
	if cfg.Node.Network.Overlay == "" {
		return direct, nil
	}
	over, err := newOverlay(cfg, installedOperators(cfg), o.Log)
	if err != nil {
		return nil, errors.Join(err, direct.Close())
	}
	if cfg.Node.Network.Direct {
		return overlay.NewBeside(direct, over), nil
	}
	return over, direct.Close()
}

// installedOperators returns a function that reads the operators from the replica's directory.
func installedOperators(cfg config.Config) func() (reconfig.Operators, error) {
	return func() (reconfig.Operators, error) { return reconfig.ReadOperators(cfg.Dir) }
}

// newOverlay makes the transport over the overlay network, whose topology the given operators must have signed.
func newOverlay(cfg config.Config, signers func() (reconfig.Operators, error),
	log *slog.Logger) (transport.Transport, error) {
	operators, err := signers()
	if err != nil {
		return nil, err
	}
	m, nodes, err := openMap(cfg, operators, log)
	if err != nil {
		return nil, err
	}
	c := cfg.Cluster
	options := overlay.Options{
		Self: cfg.Node.ID, Peers: map[int]ed25519.PublicKey{}, Key: cfg.Key, ClusterID: overlayID(c), Nodes: nodes,
		BudgetBytes: cfg.Node.Network.BudgetBytes, MaxFrame: node.MaxFrame(c), Contract: timelyContract(cfg), Logger: log,
		Renew: m.renew, Rules: c.Rules,
	}
	for _, r := range c.Replicas {
		if r.ID != cfg.Node.ID {
			options.Peers[r.ID] = r.PublicKey
		}
	}
	return overlay.New(options)
}

// probeOverlay returns why the overlay network would not connect the replica in the epoch that a change begins.
func probeOverlay(ctx context.Context, next config.Config, d *reconfig.Document) error {
	_, nodes, err := openMap(next, d.Change.Operators, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	verdicts := make(chan error, len(nodes))
	for _, node := range nodes {
		go func() { verdicts <- node.Probe(ctx, next.Key, next.Node.ID, next.Cluster.F+1) }()
	}
	for range nodes {
		if err = <-verdicts; err == nil {
			return nil
		}
	}
	return fmt.Errorf("the overlay network does not reach r%d: %w", next.Node.ID, err)
}

// overlayID is the value that every tag on the overlay binds. A replica with another configuration, or in another
// epoch, cannot authenticate a packet to this one.
func overlayID(c config.Cluster) [sha256.Size]byte {
	digest := c.Digest()
	return sha256.Sum256(binary.LittleEndian.AppendUint32(append(c.ID[:], digest[:]...), c.Epoch))
}

// overlayMap is the map of the overlay network that a replica has. It says which nodes the replica uses.
type overlayMap struct {
	replica int
	dir     string // of the replica, which knows the operators
	path    string
	log     *slog.Logger

	mu  sync.Mutex
	has *topology.Topology
}

// openMap reads the topology that node.toml names, and finds the replica's nodes in it.
func openMap(cfg config.Config, operators reconfig.Operators,
	log *slog.Logger) (*overlayMap, []overlay.Attachment, error) {
	m := &overlayMap{replica: cfg.Node.ID, dir: cfg.Dir, path: cfg.Node.Network.Overlay, log: log}
	if !filepath.IsAbs(m.path) {
		m.path = filepath.Join(cfg.Dir, m.path)
	}
	text, err := tomlfile.Read(m.path, "copy the overlay's topology there, or correct network.overlay in node.toml")
	if err != nil {
		return nil, nil, err
	}
	if m.has, err = topology.Parse(m.path, text); err != nil {
		return nil, nil, err
	}
	if err := m.has.CheckSignatures(operators); err != nil {
		if !m.has.Outlived(operators) {
			_, err = topology.ParseSigned(m.path, text, operators) // it says where in the file
			return nil, nil, err
		}
		log.Warn("the cluster's operators have changed since the overlay topology was signed; it remains in use, but the "+
			"current operators should sign it", "file", m.path)
	}
	nodes, err := overlay.NodesFor(m.has, m.replica)
	if err != nil {
		return nil, nil, &config.Problem{File: m.path, What: err.Error(),
			Remedy: "list the replica under the site whose nodes it uses"}
	}
	return m, nodes, nil
}

// renew takes the topology of a node, if it is newer, and returns the nodes that the replica uses then.
func (m *overlayMap) renew(text []byte) []overlay.Attachment {
	m.mu.Lock()
	defer m.mu.Unlock()
	next, err := topology.Parse("topology of a node", text)
	if err != nil || next.Network == m.has.Network && next.Serial <= m.has.Serial {
		return nil
	}
	operators, err := reconfig.ReadOperators(m.dir)
	if err == nil {
		err = errors.Join(next.CheckSignatures(operators), next.Follows(m.has))
	}
	var nodes []overlay.Attachment
	if err == nil {
		nodes, err = overlay.NodesFor(next, m.replica)
	}
	if err != nil {
		m.log.Warn("rejected the topology of an overlay node", "cause", err)
		return nil
	}
	if err := fsutil.Replace(m.path, next.Encode()); err != nil {
		m.log.Warn("cannot save a newer topology; the replica uses it until it stops", "error", err)
	}
	m.log.Info("received a newer overlay topology", "serial", next.Serial)
	m.has = next
	return nodes
}
