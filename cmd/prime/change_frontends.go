package main

import (
	"encoding/hex"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/etcdconf"
)

// frontendFlags add and remove frontends of prime-etcd: keys that are both clients and readers, and have names.
type frontendFlags struct {
	AddFrontend    []string `sep:"none" placeholder:"KEY|FILE" help:"Authorize a prime-etcd frontend as client and reader, given its front.pub."`
	RemoveFrontend []string `sep:"none" placeholder:"NAME|KEY|FILE" help:"Revoke all access of a prime-etcd frontend."`
}

// frontendEdit applies the flags to a change, and records the names of new frontends when it has succeeded.
type frontendEdit struct {
	frontendFlags
	g   *globals
	dir string // the operator's

	named []etcdconf.Frontend // the new frontends that have names; pending unless they are readers already
}

// adjust adds the frontends' keys to the edits.
func (c *frontendEdit) adjust(running config.Cluster, e *config.Edits) error {
	if len(c.AddFrontend)+len(c.RemoveFrontend) == 0 {
		return nil
	}
	known, err := etcdconf.KnownFrontends(c.dir)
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
		if err := c.remove(running, known, word, e); err != nil {
			return err
		}
	}
	stays := func(key [32]byte) bool {
		return slices.Contains(e.AddReaders, key) ||
			slices.Contains(running.Readers, key) && !slices.Contains(slices.Concat(e.RemoveClients, e.RemoveReaders), key)
	}
	for _, f := range slices.DeleteFunc(added, func(f etcdconf.Frontend) bool { return f.Name == "" }) {
		known = withFrontend(known, f)
		if slices.ContainsFunc(known, func(k etcdconf.Frontend) bool {
			return k.Name == f.Name && k.Key != f.Key && stays(k.Key)
		}) {
			return usageError(fmt.Errorf("--add-frontend: another frontend is named %s; change the name after the # in "+
				"the public key file, or add --remove-frontend %[1]s to replace that frontend", f.Name))
		}
		f.Pending = !slices.Contains(running.Readers, f.Key)
		c.named = append(c.named, f)
	}
	return nil
}

// withFrontend adds a frontend to a list, in place of any entry with the same key.
func withFrontend(all []etcdconf.Frontend, f etcdconf.Frontend) []etcdconf.Frontend {
	return append(slices.DeleteFunc(all, func(k etcdconf.Frontend) bool { return k.Key == f.Key }), f)
}

// saveNames records the names of the new frontends. They are pending unless the change is in effect.
func (c *frontendEdit) saveNames(inEffect bool) {
	if len(c.named) == 0 {
		return
	}
	defer clusterdir.Lock(c.dir)()
	known, err := etcdconf.KnownFrontends(c.dir)
	if err == nil {
		for _, f := range c.named {
			f.Pending = f.Pending && !inEffect
			known = withFrontend(known, f)
		}
		err = etcdconf.SaveFrontends(c.dir, known)
	}
	if err != nil {
		fmt.Fprintln(c.g.err, "prime: cannot update the list of frontends:", err)
	}
}

// added reads the frontends that --add-frontend names.
func (c *frontendEdit) added() (all []etcdconf.Frontend, err error) {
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
		if err := c.announce(word, listed); err != nil {
			return nil, err
		}
		all = append(all, listed...)
	}
	return all, nil
}

// announce lists the frontends of a file that has several. Each needs a name: otherwise its key would stay authorized
// unnoticed when the others are removed by name.
func (c *frontendEdit) announce(file string, listed []etcdconf.Frontend) error {
	if len(listed) < 2 {
		return nil
	}
	var all []string
	for _, f := range listed {
		if f.Name == "" {
			return usageError(fmt.Errorf("--add-frontend: %s lists %d keys, and %x has no name; remove that key, or "+
				"write \"KEY # name\" to authorize it as a separate frontend", file, len(listed), f.Key))
		}
		all = append(all, f.Name)
	}
	fmt.Fprintf(c.g.err, "warning: %s lists %d frontends, and each gets full access to the store: %s\n", file,
		len(listed), strings.Join(all, ", "))
	return nil
}

// isKey reports whether a word is a public key in hexadecimal.
func isKey(word string) bool {
	b, err := hex.DecodeString(word)
	return err == nil && len(b) == 32
}

// remove adds to the edits the revocation of a frontend.
func (c *frontendEdit) remove(running config.Cluster, known []etcdconf.Frontend, word string,
	e *config.Edits) (err error) {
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
	hasAccess := func(key [32]byte) bool {
		return slices.Contains(running.Clients, key) || slices.Contains(running.Readers, key)
	}
	if named && !slices.ContainsFunc(keys, hasAccess) {
		fmt.Fprintf(c.g.err, "warning: --remove-frontend: the key of %s in %s is not authorized, so no access is revoked; "+
			"prime-etcd frontends lists the authorized keys\n", word, etcdconf.FrontendsFile)
	}
	for _, key := range keys {
		// A name also stands for revoked and pending keys, and for the frontend that replaces it.
		if !named || hasAccess(key) && !slices.Contains(e.AddClients, key) {
			e.RemoveReaders = append(e.RemoveReaders, key)
		}
	}
	return nil
}
