package config

import (
	"crypto/ed25519"
	"path/filepath"
	"strconv"

	"github.com/primebft/prime/internal/sys/vfs"
)

// FindSelf gives the replica the number that its key has in the cluster: operators may have changed it since
// node.toml was written. If the cluster has another key for it since it was renewed, which is in its folder,
// that becomes the replica's key. false: the cluster has no such replica, and nothing changes.
func (c *Config) FindSelf() bool {
	if c.has(c.Key) {
		return true
	}
	files, _ := vfs.ReadDir(c.Dir) // without them the key is the one that was read
	for _, f := range files {
		if session, _ := filepath.Match(SessionKeys, f.Name()); !session && f.Name() != KeyFile {
			continue
		}
		if key, err := ReadKey(filepath.Join(c.Dir, f.Name())); err == nil && c.has(key) {
			c.Key = key
			return true
		}
	}
	return false
}

// FindPermanent is FindSelf for a replica whose folder has its permanent key alone: it was renewed since, and
// the key that it had then is lost. It cannot speak before it is renewed again. If the permanent key is in a
// device, the replica gets a key for its connections that nobody knows.
func (c *Config) FindPermanent() bool {
	for _, r := range c.Cluster.Replicas {
		p, _, err := FindKey(c.Dir, r)
		if err != nil {
			continue
		}
		key := p.Key
		if p.Device != nil {
			if _, key, err = ed25519.GenerateKey(nil); err != nil {
				return false
			}
		}
		c.Device, c.Key, c.Node.ID = p.Device, key, r.ID
		return true
	}
	return false
}

// NextKeyFile, in a replica's folder, is the permanent key in a device that the replica gets with its next
// renewal. It then takes the place of KeyFile.
const NextKeyFile = "replica.next.key"

// FindKey reads the permanent key of a replica from a folder, and says from which file.
func FindKey(dir string, of Replica) (p Permanent, path string, err error) {
	next := filepath.Join(dir, NextKeyFile)
	if p, err = ReadPermanent(next); err == nil && p.Of(of) {
		return p, next, nil
	}
	path = filepath.Join(dir, KeyFile)
	if p, err = ReadPermanent(path); err != nil {
		return Permanent{}, path, err
	}
	if !p.Of(of) {
		return Permanent{}, path, &Problem{File: path, What: "not the identity key that " + ClusterFile +
			" has for this replica", Remedy: "restore the key from your backup, or replace the " +
			"replica with prime change --replace-replica"}
	}
	return p, path, nil
}

// Speaks reports whether the replica's key is the one that the cluster listens to, and not only its permanent
// one.
func (c Config) Speaks() bool {
	self, ok := c.Cluster.Replica(c.Node.ID)
	return ok && len(c.Key) == ed25519.PrivateKeySize && self.PublicKey.Equal(c.Key.Public())
}

// has gives the replica the number that a key has in the cluster.
func (c *Config) has(key ed25519.PrivateKey) bool {
	if len(key) != ed25519.PrivateKeySize {
		return false
	}
	for _, r := range c.Cluster.Replicas {
		if r.PublicKey.Equal(key.Public()) {
			c.Node.ID = r.ID
			return true
		}
	}
	return false
}

// SessionKeys is the pattern of the names of files with session keys, in the folder of a replica that was
// renewed.
const SessionKeys = "session-*.key"

// FirstKeyFile is the file with the key that a replica speaks with before its first renewal, if its permanent
// key is in a device.
const FirstKeyFile = "session-0.key"

// FirstKey reads the key with which a new replica speaks, which prime keygen made.
func FirstKey(dir string) (ed25519.PrivateKey, error) {
	p, err := ReadPermanent(filepath.Join(dir, KeyFile))
	if err != nil || p.Device == nil {
		return p.Key, err
	}
	return ReadKey(filepath.Join(dir, FirstKeyFile))
}

// SessionKeyFile is the file with the key that a replica has from an epoch on, which a renewal begins.
func SessionKeyFile(epoch uint32) string {
	return "session-" + strconv.FormatUint(uint64(epoch), 10) + ".key"
}

// Permanent is the public half of a replica's permanent key.
func (r Replica) Permanent() []byte {
	if len(r.Identity) > 0 {
		return r.Identity
	}
	return r.PublicKey
}
