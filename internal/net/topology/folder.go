package topology

import (
	"cmp"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/tomlfile"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// KeyFile is the private key in the folder of a node.
const KeyFile = "node.key"

// Folder is what the folder of a node says.
type Folder struct {
	Dir       string
	Topology  *Topology // with the signatures of enough operators
	Operators reconfig.Operators
	Self      int // the node whose key it is
	Key       ed25519.PrivateKey
}

// Open reads the folder of a node: its topology, its operators and its private key, which says which node it
// is.
func Open(dir string) (*Folder, error) {
	f := &Folder{Dir: dir}
	var err error
	if f.Operators, err = reconfig.ReadOperators(dir); errors.Is(err, fs.ErrNotExist) {
		return nil, &config.Problem{File: filepath.Join(dir, reconfig.OperatorsFile), What: "it does not exist",
			Remedy: "pass --dir the directory of a node, as created by prime topology make"}
	} else if err != nil {
		return nil, err
	}
	path := filepath.Join(dir, FileName)
	text, err := tomlfile.Read(path, "copy the network's topology there")
	if err != nil {
		return nil, err
	}
	if f.Topology, err = ParseSigned(path, text, f.Operators); err != nil {
		return nil, err
	}
	path = filepath.Join(dir, KeyFile)
	if f.Key, err = config.ReadKey(path); err != nil {
		return nil, err
	}
	public := f.Key.Public().(ed25519.PublicKey)
	for _, n := range f.Topology.Nodes {
		if n.PublicKey.Equal(public) {
			f.Self = n.ID
			return f, nil
		}
	}
	return nil, &config.Problem{File: path, What: "no node of the topology has this key",
		Remedy: fmt.Sprintf("have the operators sign a topology in which the node has public_key = \"%x\"", []byte(public))}
}

// Keep writes a newer topology into the folder, so that the node has it at its next start. The caller has
// checked it.
func (f *Folder) Keep(t *Topology) error {
	if err := fsutil.Replace(filepath.Join(f.Dir, FileName), t.Encode()); err != nil {
		return err
	}
	f.Topology = t
	return nil
}

// New completes a topology that somebody has described: a network without an id gets a random one, the serial
// is 1 if there is none, and nodes without a public key get new keys, which are returned by id.
func New(t Topology) (*Topology, map[int]ed25519.PrivateKey, error) {
	if p := t.tooLarge(); p != nil {
		return nil, nil, p
	}
	keys := map[int]ed25519.PrivateKey{}
	t.Nodes = append([]Node(nil), t.Nodes...)
	for i := range t.Nodes {
		if n := &t.Nodes[i]; len(n.PublicKey) == 0 {
			public, key, err := ed25519.GenerateKey(nil)
			if err != nil {
				return nil, nil, err
			}
			n.PublicKey, keys[n.ID] = public, key
		}
	}
	if t.Network == [32]byte{} {
		rand.Read(t.Network[:])
	}
	t.Serial = max(t.Serial, 1)
	if err := t.Validate(); err != nil {
		return nil, nil, err
	}
	t.sort()
	return &t, keys, nil
}

// Create makes the folder of a network, or nothing at all: dir/topology.toml, dir/operators.toml, and for every
// node with a key in keys a folder dir/n1, dir/n2 … that Open reads once enough operators have signed.
func Create(dir string, t *Topology, operators reconfig.Operators, keys map[int]ed25519.PrivateKey) error {
	err := fsutil.NewFolder(dir, 0o755|vfs.KeepOwner, func(tmp string) error {
		return errors.Join(fsutil.WriteNew(filepath.Join(tmp, reconfig.OperatorsFile), operators.Encode(), 0o644),
			Update(tmp, t, operators, keys))
	})
	if f, ok := errors.AsType[*fsutil.Fault](err); ok {
		return &config.Problem{File: dir, What: f.What, Remedy: cmp.Or(f.Remedy, "choose another --dir")}
	}
	return err
}

// Introduce tells the nodes of a network who the replicas are, as the configuration in a cluster's folder says.
func Introduce(dir string, t *Topology, cluster string) error {
	c, err := config.LoadCluster(filepath.Join(cluster, config.ClusterFile))
	for _, n := range t.Nodes {
		if err == nil {
			err = fsutil.WriteNew(filepath.Join(nodeFolder(dir, n.ID), config.ClusterFile), c.Encode(), 0o644)
		}
	}
	return err
}

// Update gives the folder of a network another topology: it makes a folder for every node with a key in keys,
// and gives the topology to all that are there.
func Update(dir string, t *Topology, operators reconfig.Operators, keys map[int]ed25519.PrivateKey) error {
	for id, key := range keys {
		err := fsutil.NewFolder(nodeFolder(dir, id), 0o700, func(tmp string) error {
			return errors.Join(
				fsutil.WriteNew(filepath.Join(tmp, reconfig.OperatorsFile), operators.Encode(), 0o644),
				config.WriteKey(filepath.Join(tmp, KeyFile), key, fmt.Sprintf("node n%d", id)))
		})
		if f, ok := errors.AsType[*fsutil.Fault](err); ok {
			return &config.Problem{File: nodeFolder(dir, id), What: f.What,
				Remedy: cmp.Or(f.Remedy, "write the node's public key into the topology, or remove its directory")}
		}
		if err != nil {
			return err
		}
	}
	for _, n := range t.Nodes {
		if _, err := vfs.Stat(nodeFolder(dir, n.ID)); err == nil {
			if err := fsutil.Replace(filepath.Join(nodeFolder(dir, n.ID), FileName), t.Encode()); err != nil {
				return err
			}
		}
	}
	return fsutil.Replace(filepath.Join(dir, FileName), t.Encode())
}

func nodeFolder(dir string, id int) string { return filepath.Join(dir, fmt.Sprintf("n%d", id)) }
