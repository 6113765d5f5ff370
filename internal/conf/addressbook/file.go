package addressbook

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Load returns the book of a cluster.toml, or nil if that is unreadable. The caller's own read reports the error.
func Load(file string) *Book {
	if info, err := vfs.Stat(file); err != nil || !info.Mode().IsRegular() { // a pipe can be read only once
		return nil
	}
	text, err := fsutil.Read(file)
	if err != nil {
		return nil
	}
	c, _ := config.ParseCluster(file, text) // settings of a later version do not matter
	return New(c, nil)
}

// Inherit returns c with the local addresses that an earlier configuration has for its members.
func Inherit(c, earlier config.Cluster) config.Cluster {
	c.Replicas = slices.Clone(c.Replicas)
	for i, e := range trace(New(earlier, nil).entries, c.Replicas) {
		if e.state == local {
			c.Replicas[i].LocalAddress = e.own
		}
	}
	return c
}

// Encode is c.Encode for a party's own file, which keeps the party's addresses.
func Encode(c config.Cluster) []byte { return New(c, nil).Rewrite(c.Encode()) }

// hasOwn reports whether the party has an address that the cluster may never have announced.
func (b *Book) hasOwn() bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.ContainsFunc(b.entries, entry.hasOwn)
}

// Rewrite adds the party's addresses to an encoded configuration, which may have settings of a later version.
func (b *Book) Rewrite(text []byte) []byte {
	if !b.hasOwn() {
		return text // parsing would cost every client milliseconds at each change
	}
	given, _ := config.ParseCluster(config.ClusterFile, text)
	for i, e := range New(given, b).entries {
		r := given.Replicas[i]
		if !e.hasOwn() || entryOf(r).hasOwn() {
			continue
		}
		setting := fmt.Sprintf("\nclients = %q\nlocal_clients = %q\n", e.ClientAddress, e.own)
		if e.state == displaced { // no setting, because parties without forwarding get it too
			setting = fmt.Sprintf("\nclients = %q # replicas need %[1]q; also try %q\n", e.ClientAddress, e.own)
		}
		text = bytes.Replace(text, fmt.Appendf(nil, "\nclients = %q\n", r.ClientAddress), []byte(setting), 1)
	}
	return text
}
