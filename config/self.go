package config

import (
	"crypto/ed25519"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/primebft/prime/internal/sys/vfs"
)

// Keys are the identity and session keys in a replica's directory, by file name. A damaged file has the zero value.
type Keys map[string]Permanent

// ReadKeys reads the keys in a replica's directory. After an error the result may be incomplete.
func ReadKeys(dir string) (Keys, error) {
	entries, err := vfs.ReadDir(dir)
	if err != nil {
		return nil, unreadable(dir, err, "correct the path")
	}
	keys := Keys{}
	var problems []*Problem
	for _, e := range entries {
		name, path := e.Name(), filepath.Join(dir, e.Name())
		if session, _ := filepath.Match(SessionKeys, name); !session && name != KeyFile && name != NextKeyFile {
			continue
		}
		if keys[name], _, err = loadKey(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			problems = append(problems, unreadable(path, err, ""))
		}
	}
	return keys, join(problems)
}

// FindSelf sets the replica's ID to the one that its key has in c.Cluster: operators may have changed the ID since
// node.toml was written. After a key rotation it also selects the new session key. If the cluster has none of the keys,
// it returns false and changes nothing.
func (k Keys) FindSelf(c *Config) bool {
	if c.has(c.Key) {
		return true
	}
	for _, name := range slices.Sorted(maps.Keys(k)) {
		if name != NextKeyFile && c.has(k[name].Key) {
			c.Key = k[name].Key
			return true
		}
	}
	return false
}

// FindPermanent is FindSelf for a replica that has lost its session key and has only its identity key. It cannot sign
// before its next key rotation. If the identity key is in a device, it gets a random key for its connections.
func (k Keys) FindPermanent(c *Config) bool {
	for _, r := range c.Cluster.Replicas {
		for _, p := range []Permanent{k[NextKeyFile], k[KeyFile]} {
			if p.Key == nil && p.Device == nil || !p.Of(r) {
				continue
			}
			if c.Device, c.Key, c.Node.ID = p.Device, p.Key, r.ID; p.Device != nil {
				_, c.Key, _ = ed25519.GenerateKey(nil) // never fails
			}
			return true
		}
	}
	return false
}

// NextKeyFile, in a replica's folder, is the permanent key in a device that the replica gets with its next
// renewal. It then takes the place of KeyFile.
const NextKeyFile = "replica.next.key"

// FindKey reads the permanent key of a replica from a folder, and says from which file.
func FindKey(dir string, of Replica) (p Permanent, path string, err error) {
	next := filepath.Join(dir, NextKeyFile)
	switch p, invalid, err := loadKey(next); {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return Permanent{}, next, unreadable(next, err, "")
	case err == nil && invalid == nil && p.Of(of):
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
