package replica

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/health"
)

const (
	// lookEvery is how often a replica looks at the machine around it.
	lookEvery = 5 * time.Second
	// littleRoom is with how many free bytes its disk counts as full. Its log has room of its own for a while.
	littleRoom = 64 << 20
)

// watchHost periodically updates the health warnings, until the replica stops.
func (r *Replica) watchHost() {
	again := time.Tick(lookEvery)
	var end endWatch
	for {
		t := r.epoch.Load()
		cfg := &t.cfg
		end.look(r, t)
		r.opening.note(health.NoVotes, member{t, r}.noVotes())
		room := health.CheckpointRoom
		if cfg.Node.Storage.Mode == config.StorageDurable {
			room = health.CheckpointSpace
		}
		r.opening.note(room, errorText(t.node.Checkpoints().CheckRoom()))
		r.opening.note(health.Descriptors, fewDescriptors(cfg))
		r.opening.note(health.ClusterFile, mountedSettings(cfg.Dir))
		folder, forgets := disk(cfg)
		r.opening.note(health.Folder, folder)
		r.opening.note(health.Memory, forgets)
		select {
		case <-again:
		case <-r.ended:
			return
		}
	}
}

// note notes a trouble, or, without a text, the end of it.
func (o *opening) note(name, text string) {
	if text == "" {
		o.lacks.End(name)
		return
	}
	o.lacks.Begin(name, text)
}

// checkListeners warns if other machines cannot reach a port, because of how this machine resolves its own name.
// An address in node.toml is deliberate. Lookups can delay an epoch change, so only new addresses repeat the check.
func (o *opening) checkListeners(cfg config.Config) {
	var peers []string
	for _, r := range cfg.Cluster.Replicas {
		peers = append(peers, r.PeerAddress)
	}
	var listeners []*sharedListener
	if o.peers != nil && cfg.Node.ListenPeers == "" {
		listeners = append(listeners, o.peers)
	}
	if o.clients != nil && cfg.Node.ListenClients == "" {
		listeners = append(listeners, o.clients)
	}
	addresses := slices.Clone(peers)
	for _, l := range listeners {
		addresses = append(addresses, l.address)
	}
	if slices.Equal(addresses, o.checked) {
		return
	}
	o.checked = addresses
	for _, l := range listeners {
		if err := address.CheckListener(context.Background(), l.address, l.Addr(), peers); err != nil {
			o.lacks.Begin(health.Loopback, err.Error()+"; correct /etc/hosts, or set listen_peers and listen_clients in "+
				"node.toml, and restart the replica")
			return
		}
	}
	o.lacks.End(health.Loopback)
}

// errorText is the text of an error; empty if there is none.
func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// mountedSettings says which settings could not be replaced.
func mountedSettings(dir string) string {
	for _, name := range []string{config.ClusterFile, reconfig.OperatorsFile} {
		if other, ok := fsutil.Instead(filepath.Join(dir, name)); ok {
			return fmt.Sprintf("cannot replace %s, because it is mounted as a single file or is write-protected: the replica "+
				"uses the current version, %s, instead. Copy its contents to the source of the mount", name, other)
		}
	}
	return ""
}

// disk says what is wrong with the disks of a replica: that nothing can be written, and that they forget.
func disk(cfg *config.Config) (full, forgets string) {
	for _, dir := range []string{filepath.Join(cfg.Dir, node.LogFolder), cfg.Dir} { // which may be on one of its own
		d, err := fsutil.DiskOf(dir)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case err != nil:
			full = fmt.Sprintf("cannot write to %s (%v): the replica will stop when its write-ahead log needs another file",
				dir, err)
		case d.Free < littleRoom:
			full = fmt.Sprintf("the disk of %s has %d MiB left: free up space, or the replica will stop when its write-ahead "+
				"log cannot grow", dir, d.Free>>20)
		}
		if d.Forgets && cfg.Node.Storage.Mode == config.StorageDurable {
			forgets = fmt.Sprintf("%s is in memory (tmpfs), but the replica is durable: after a reboot it will have lost its "+
				"state and will need a new key from its peers. Move the data directory to a disk", dir)
		}
	}
	return full, forgets
}
