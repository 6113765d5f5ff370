package manage

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/backup"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/etcdconf"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/shell"
	"github.com/primebft/prime/internal/sys/vfs"
)

// isEtcd reports whether the cluster that is restored is prime-etcd's. from may be nil.
func (c *restorer) isEtcd(folders []*backup.Folder, from *backup.File) (bool, error) {
	if from == nil {
		return slices.ContainsFunc(folders, func(f *backup.Folder) bool { return clusterdir.RunsEtcd(f.Dir) }), nil
	}
	is, _, err := etcdconf.IsEtcdSnapshot(from.Application(c.ctx))
	return is, err
}

// raiseEtcdVersion raises the store version. Version 0 cannot raise the revision, and version 2 cannot
// end the restored leases, so it becomes 3 if the new cluster was made for that. Version 1 stays: its raised revisions
// are higher than those of later versions, and clients may have seen them after an earlier restore.
func (c *restorer) raiseEtcdVersion(next *config.Cluster, made config.Cluster) {
	switch {
	case !c.etcd || c.KeepRevisions:
	case next.ApplicationVersion == 0:
		next.ApplicationVersion = 1
	case next.ApplicationVersion == 2 && made.ApplicationVersion >= etcdconf.EndsLeases:
		next.ApplicationVersion = etcdconf.EndsLeases
	}
}

// updateFrontends gives the restored configuration to the new cluster's frontends that are in its directory.
func (c *restorer) updateFrontends(next config.Cluster) (dirs []string, err error) {
	entries, err := vfs.ReadDir(c.options.Dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		dir := filepath.Join(c.options.Dir, e.Name())
		file := filepath.Join(dir, config.ClusterFile)
		_, noKey := vfs.Stat(filepath.Join(dir, etcdconf.FrontendKeyFile))
		has, noCluster := config.LoadCluster(file)
		if errors.Join(noKey, noCluster) != nil || has.ID != next.ID || has.Epoch > next.Epoch {
			continue
		}
		if err := etcdconf.KeepRevisions(dir, next, c.KeepRevisions); err != nil {
			return nil, err
		}
		if err := fsutil.Replace(file, addressbook.Encode(addressbook.Inherit(next, has))); err != nil {
			return nil, err
		}
		dirs = append(dirs, dir)
	}
	return dirs, nil
}

// keepNames copies the names of the old cluster's frontends that stay authorized into the operator's new directory.
func (c *restorer) keepNames(next config.Cluster) error {
	if c.Trust == TrustNone {
		return nil
	}
	old, err := etcdconf.KnownFrontends(filepath.Dir(clusterdir.File(c.Trust)))
	if err != nil || len(old) == 0 {
		return err
	}
	known, err := etcdconf.KnownFrontends(c.options.Dir)
	if err != nil {
		return err
	}
	for _, f := range old {
		sameKey := func(k etcdconf.Frontend) bool { return k.Key == f.Key }
		if !slices.Contains(next.Readers, f.Key) || slices.ContainsFunc(known, sameKey) {
			continue
		}
		for f.Name != "" && slices.ContainsFunc(known, func(k etcdconf.Frontend) bool { return k.Name == f.Name }) {
			f.Name = "old-" + f.Name
		}
		f.Pending = false
		known = append(known, f)
	}
	return etcdconf.SaveFrontends(c.options.Dir, known)
}

// finishEtcd prepares the frontends of a restored prime-etcd cluster, and returns the operator's remaining steps.
func (c *restorer) finishEtcd(d *reconfig.Document, v *Restored) (left []string, err error) {
	next := d.Change.Next
	if v.Frontends, err = c.updateFrontends(next); err != nil {
		return nil, err
	}
	if err := c.keepNames(next); err != nil {
		c.warn("the frontends' names were not copied: %v", err)
	}
	left = append(left, "stop the clients that hold a lock or lead an election before a frontend starts: "+
		"their leases are restored, but not the locks that they took after the backup")
	if next.ApplicationVersion >= etcdconf.EndsLeases && !c.KeepRevisions {
		left = append(left, fmt.Sprintf("the store has version %d: check that prime-etcd version lists it at every "+
			"replica and frontend; restored leases cannot be renewed, and expire after one TTL", next.ApplicationVersion))
	}
	if len(v.Frontends) > 0 {
		left = append(left, "the frontends in this directory are ready; start each with: "+
			shell.Command("prime-etcd", "serve", "--dir", shell.Name(v.Frontends[0])))
	}
	if len(c.signers) > 0 { // only the operator's files are trusted, and not those of one replica
		left = append(left, fmt.Sprintf("copy the updated %s into the directory of every other frontend, and restart it; "+
			"review the authorized keys with: %s", filepath.Join(c.options.Dir, config.ClusterFile),
			shell.Command("prime-etcd", "frontends", "--dir", shell.Name(c.options.Dir))))
	}
	const kept = "the revisions and history are kept, so watchers that saw later revisions can miss writes"
	switch {
	case next.ApplicationVersion == 0:
		return append(left, kept), nil
	case c.KeepRevisions:
		return append(left, kept+"; if the first frontend to start is not in this directory, run before it: "+
			shell.Command("prime-etcd", "bump-revision", "--skip", "--dir", "FRONTEND")), nil
	}
	return append(left, "before it serves, the first frontend raises the revision and marks it compacted, "+
		"so that watchers list again (--keep-revisions prevents this)"), nil
}

// checkEtcd refuses to restore prime-etcd with settings under which its replicas would not start.
func (c *restorer) checkEtcd(next config.Cluster) error {
	if !c.etcd {
		return nil
	}
	return etcdconf.CheckRestore(next)
}
