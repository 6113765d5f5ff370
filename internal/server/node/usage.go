package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/sys/vfs"
)

// ApplicationFile, in a durable replica's data directory, records how its application transfers state. Checkpoints
// differ with that, so it may change only with the application version, at all replicas alike.
const ApplicationFile = "application.json"

// usage is the content of ApplicationFile.
type usage struct {
	First   uint32 `json:"first_epoch"` // of the stream; the record is void once the cluster has been reset
	Version int    `json:"application_version"`
	Way     string `json:"way"` // an app.Way; empty until an application has executed something
	// Older says, without a Way, that the directory has checkpoints from before this file, which show the way instead.
	Older bool `json:"older_checkpoints,omitempty"`
}

// application is what a replica knows of how its application transfers state.
type application struct {
	mu     sync.Mutex
	used   usage   // zero if nothing is recorded for the application version that runs
	stored *stored // of a data directory that is older than ApplicationFile; nil if its checkpoints show nothing
}

// stored is the newest checkpoint of a data directory.
type stored struct {
	ordinal uint64
	content delivery.Content
}

// hasRecords reports whether the checkpoint has records, as the one has with which the first epoch with snapshots
// begins.
func (s *stored) hasRecords() bool {
	return s.content == delivery.History || s.content == delivery.Recent
}

// openApplication checks that the application transfers state like the one that ran here before, and begins its
// history. A separate process is checked when it attaches.
func (n *Node) openApplication(a app.Application, store *snapshot.Store) error {
	process := delivery.IsProcess(a)
	err := n.readUsage(store, process)
	if err == nil && !process {
		way := delivery.WayAt(a, n.cfg.Cluster.ApplicationVersion)
		err = n.admits(way, delivery.SnapshotsSince(a))
		// Earlier releases started an application without snapshots beside checkpoints that have them, and replayed the
		// whole log. Their directories still start like that; opening a log that was truncated fails by itself.
		if err != nil && way == app.NoWay && n.app.used.Way == "" {
			n.log.Warn("the application has no snapshots, but its last checkpoint has one; it needs the whole log, and "+
				"every replica must run the same application", "checkpoint", n.app.stored.ordinal)
			err = nil
		}
	}
	if err == nil {
		if err = n.checkpoints.OpenHistory(a); err != nil {
			return fmt.Errorf("%w: %w", ErrStorage, err)
		}
		if n.app.used.Way == "" { // so that a later start does not judge by a checkpoint of another application version
			n.recordUsage(usage{First: n.first, Version: n.cfg.Cluster.ApplicationVersion, Older: n.app.stored != nil})
		}
	}
	return err
}

// readUsageFile reads ApplicationFile; the result is zero if there is none.
func readUsageFile(dir string) (u usage, err error) {
	path := filepath.Join(dir, ApplicationFile)
	text, err := vfs.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, &u)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return u, fmt.Errorf("%w: cannot read %s: %w; remove it and start the application that ran here last", ErrStorage,
			path, err)
	}
	return u, nil
}

// readUsage finds out which kind of application has used the data directory.
func (n *Node) readUsage(store *snapshot.Store, process bool) error {
	if !n.durable() {
		return nil
	}
	u, err := readUsageFile(n.cfg.Dir)
	switch {
	case err != nil:
		return err
	case u.First == n.first && u.Version == n.cfg.Cluster.ApplicationVersion:
		if n.app.used = u; u.Older {
			n.app.stored = n.newestStored(store, process)
		}
	case u.First != n.first:
		n.app.stored = n.newestStored(store, process)
	}
	return nil
}

// newestStored is the newest checkpoint, if that shows which kind of application has used the data directory.
func (n *Node) newestStored(store *snapshot.Store, process bool) *stored {
	all := store.List()
	if len(all) == 0 {
		return nil
	}
	s := &stored{ordinal: all[len(all)-1].Ordinal}
	var err error
	switch s.content, err = checkpoints.ContentAt(store, s.ordinal); {
	case err != nil:
	case process && s.content == delivery.Nothing: // release 3 could make that before a process had attached
	case s.hasRecords() && !n.folder.Used(): // it is from a backup
	default:
		return s
	}
	return nil
}

// admits returns an error if an application of this way would make other checkpoints than the one that ran here before.
// since is its app.LateSnapshotter version, or 0. Any goroutine may call it.
func (n *Node) admits(way app.Way, since int) error {
	n.app.mu.Lock()
	used, stored := n.app.used, n.app.stored
	n.app.mu.Unlock()
	has, version := way == app.EnginesWay, n.cfg.Cluster.ApplicationVersion
	had, evidence := used.Way == app.EnginesWay.String(), ApplicationFile
	switch {
	case used.Way == way.String():
		return nil
	case used.Way != "":
	case stored == nil || (stored.content == delivery.Snapshot) == has:
		return nil
	case has && since > 0 && stored.hasRecords() && feature.CheckpointContent.In(n.cfg.Cluster.Rules):
		return nil // release 3 has not run this epoch: the operator has removed ApplicationFile
	default:
		had, evidence = !has, fmt.Sprintf("checkpoint %d", stored.ordinal)
	}
	hint := ""
	if used.Way != "" {
		hint = " (if only this replica ran the wrong application, remove " + ApplicationFile + ")"
	}
	switch {
	case had:
		return fmt.Errorf("cannot remove snapshots from the application of r%d: it had them at application version %d "+
			"(%s), so the records that it needs instead are not kept; run the application with snapshots%s", n.self, version,
			evidence, hint)
	case has && used.Way != app.OwnWay.String():
		return fmt.Errorf("cannot add snapshots to the application of r%d: it had none at application version %d (%s), "+
			"so its checkpoints would differ from those of its peers; implement app.LateSnapshotter with SnapshotsSince() "+
			"= %d, install that at every replica, then run prime change application_version=%[4]d%s", n.self, version,
			evidence, version+1, hint)
	}
	return fmt.Errorf("cannot change how the application of r%d transfers state: its method was %q (%s) and is now %q, "+
		"so it could not exchange state with its peers; run the previous application%s",
		n.self, used.Way, evidence, way, hint)
}

// uses records the way of the application that has begun to execute the stream. The deliverer calls it before the first
// result or checkpoint of that application.
func (n *Node) uses(way app.Way) {
	n.recordUsage(usage{First: n.first, Version: n.cfg.Cluster.ApplicationVersion, Way: way.String()})
}

// recordUsage writes ApplicationFile, unless that has this content already.
func (n *Node) recordUsage(u usage) {
	n.app.mu.Lock()
	known := n.app.used == u
	n.app.used = u
	n.app.mu.Unlock()
	if known || !n.durable() {
		return
	}
	text, err := json.Marshal(u)
	if err == nil {
		err = n.folder.Write(ApplicationFile, append(text, '\n'))
	}
	if err != nil && u.Way != "" { // the record without a way would admit any application
		_ = vfs.Remove(filepath.Join(n.cfg.Dir, ApplicationFile))
	}
	if err != nil {
		n.log.Warn("cannot record how the application transfers state; the next start checks the newest checkpoint instead",
			"file", ApplicationFile, "error", err)
	}
}

// ApplicationKind is the kind of the replica's application; unknown until a separate process has attached.
func (n *Node) ApplicationKind() delivery.Kind { return n.deliver.Kind() }

// ConflictsWith reports whether a peer with this kind of application would end the epoch with another checkpoint.
func (n *Node) ConflictsWith(peer delivery.Kind) bool { return n.deliver.Conflicts(peer) }
