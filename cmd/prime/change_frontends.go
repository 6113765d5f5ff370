package main

import (
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/ops/etcdconf"
)

// frontendFlags add and remove frontends of prime-etcd: keys that are both clients and readers, and have names.
type frontendFlags struct {
	AddFrontend    []string `sep:"none" placeholder:"KEY|FILE" help:"Authorize a prime-etcd frontend as client and reader, given its front.pub."`
	RemoveFrontend []string `sep:"none" placeholder:"NAME|KEY|FILE" help:"Revoke all access of a prime-etcd frontend."`
}

// editFrontends adds the frontends' keys to the edits. It records the names of new frontends at once, so that the names
// also exist when the change is submitted later from a file.
func (c frontendFlags) editFrontends(p *plan, e *config.Edits) error {
	if len(c.AddFrontend)+len(c.RemoveFrontend) == 0 {
		return nil
	}
	dir := filepath.Dir(p.clusterFile())
	known, err := etcdconf.KnownFrontends(dir)
	if err != nil {
		return err
	}
	added, err := c.added()
	if err != nil {
		return err
	}
	for _, f := range added {
		e.AddClients, e.AddReaders = append(e.AddClients, f.Key), append(e.AddReaders, f.Key)
	}
	for _, word := range c.RemoveFrontend {
		if err := removeFrontend(p.running.Cluster, known, word, e); err != nil {
			return err
		}
	}
	stays := func(key [32]byte) bool {
		return slices.Contains(e.AddReaders, key) ||
			slices.Contains(p.running.Readers, key) && !slices.Contains(e.RemoveReaders, key)
	}
	for _, f := range slices.DeleteFunc(added, func(f etcdconf.Frontend) bool { return f.Name == "" }) {
		known = slices.DeleteFunc(known, func(k etcdconf.Frontend) bool { return k.Key == f.Key })
		if slices.ContainsFunc(known, func(k etcdconf.Frontend) bool { return k.Name == f.Name && stays(k.Key) }) {
			return usageError(fmt.Errorf("--add-frontend: another frontend is named %s; change the name after the # in "+
				"the public key file, or add --remove-frontend %[1]s to replace that frontend", f.Name))
		}
		known = append(known, f)
	}
	if p.looks || len(c.AddFrontend) == 0 {
		return nil
	}
	return etcdconf.SaveFrontends(dir, known)
}

// added reads the frontends that --add-frontend names.
func (c frontendFlags) added() (all []etcdconf.Frontend, err error) {
	for _, word := range c.AddFrontend {
		keys, err := publicKeys("--add-frontend", []string{word})
		if err != nil {
			return nil, err
		}
		listed := []etcdconf.Frontend{{Key: keys[0]}}
		if !isKey(word) {
			if listed, err = etcdconf.ReadFrontends(word); err != nil {
				return nil, err
			}
		}
		all = append(all, listed...)
	}
	return all, nil
}

// isKey reports whether a word is a public key in hexadecimal.
func isKey(word string) bool {
	b, err := hex.DecodeString(word)
	return err == nil && len(b) == 32
}

// removeFrontend adds to the edits the removal of each right that a frontend has.
func removeFrontend(running config.Cluster, known []etcdconf.Frontend, word string, e *config.Edits) (err error) {
	var keys [][32]byte
	for _, f := range known {
		if f.Name == word && word != "" {
			keys = append(keys, f.Key)
		}
	}
	named := len(keys) > 0
	if !named {
		if info, err := os.Stat(word); !isKey(word) && (err != nil || info.IsDir()) {
			return usageError(fmt.Errorf("--remove-frontend: %q is not a name in %s, a public key or a file; "+
				"prime-etcd frontends lists the names and keys", word, etcdconf.FrontendsFile))
		}
		if keys, err = publicKeys("--remove-frontend", []string{word}); err != nil {
			return err
		}
	}
	for _, key := range keys {
		client, reader := slices.Contains(running.Clients, key), slices.Contains(running.Readers, key)
		switch {
		case named && slices.Contains(e.AddClients, key): // the replacement, which has the same name
			continue
		case !named && !client && !reader:
			return usageError(fmt.Errorf("--remove-frontend: %x is not authorized; prime-etcd frontends lists the keys", key))
		}
		if client {
			e.RemoveClients = etcdconf.Union(e.RemoveClients, [][32]byte{key})
		}
		if reader {
			e.RemoveReaders = etcdconf.Union(e.RemoveReaders, [][32]byte{key})
		}
	}
	return nil
}

// forgetRevoked deletes the frontends that a completed change has revoked from the list of names, which operators may
// pass to prime join --clients.
func (p *plan) forgetRevoked() error {
	dir := filepath.Dir(p.clusterFile())
	known, err := etcdconf.KnownFrontends(dir)
	if err != nil {
		return err
	}
	left := slices.DeleteFunc(slices.Clone(known), func(f etcdconf.Frontend) bool {
		return slices.Contains(p.known.Readers, f.Key) && !slices.Contains(p.next.Readers, f.Key)
	})
	if len(left) == len(known) {
		return nil
	}
	return etcdconf.SaveFrontends(dir, left)
}

// keepsReader refuses to remove the last frontend while the cluster may have replicas that cannot start without one:
// those that know only store version 0.
func (p *plan) keepsReader() error {
	if p.next.HasReaders() || !p.running.HasReaders() || p.next.ApplicationVersion > 0 ||
		!etcdconf.LooksLikeEtcd(p.running.Cluster) {
		return nil
	}
	return usageError(errors.New("cannot remove the last frontend at store version 0: older replicas of prime-etcd do " +
		"not start without one; add another key with --add-frontend, or application_version=1, in the same change"))
}
