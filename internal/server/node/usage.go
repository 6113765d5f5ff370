package node

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"sync"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/state/snapshot"
)

// usageGuard refuses an application that transfers state differently from the one that ran in the directory before.
type usageGuard struct {
	dir            *datadir.Dir // nil if the replica is ephemeral
	log            *slog.Logger
	self           group.ID
	first          uint32 // epoch of the stream
	version, rules int    // of the application and of the protocol

	mu     sync.Mutex
	used   datadir.Usage // zero if nothing is recorded for the application version that runs
	found  datadir.Usage // in the directory, for any version
	stored *stored       // of a data directory that is older than ApplicationFile; nil if its checkpoints show nothing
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

// check reads the record of the directory, and compares an application in this process with it.
func (g *usageGuard) check(a app.Application, store *snapshot.Store) error {
	process := delivery.IsProcess(a)
	err := g.readUsage(store, process)
	if err == nil && !process {
		way := delivery.WayAt(a, g.version)
		err = g.admits(way, delivery.SnapshotsSince(a))
		// Earlier releases started an application without snapshots beside checkpoints that have them, and replayed the
		// whole log. Their directories still start like that; opening a log that was truncated fails by itself.
		if err != nil && way == app.NoWay && g.used.Way == "" {
			g.log.Warn("the application has no snapshots, but its last checkpoint has one; it needs the whole log, and "+
				"every replica must run the same application", "checkpoint", g.stored.ordinal)
			err = nil
		}
	}
	if err == nil && g.used.Way == "" { // or a later start could judge by a checkpoint of another application version
		g.recordUsage(datadir.Usage{First: g.first, Version: g.version, Older: g.stored != nil})
	}
	return err
}

// readUsage finds out which kind of application has used the data directory.
func (g *usageGuard) readUsage(store *snapshot.Store, process bool) error {
	if g.dir == nil {
		return nil
	}
	u, err := g.dir.Usage()
	g.found = u
	switch {
	case err != nil:
		return err
	case u.First == g.first && u.Version == g.version:
		if g.used = u; u.Older {
			g.stored, err = g.newestStored(store, process)
		}
	case u.First != g.first:
		g.stored, err = g.newestStored(store, process)
	}
	return err
}

// newestStored is the newest checkpoint, if that shows which kind of application has used the data directory.
func (g *usageGuard) newestStored(store *snapshot.Store, process bool) (*stored, error) {
	all := store.List()
	if len(all) == 0 {
		return nil, nil
	}
	s := &stored{ordinal: all[len(all)-1].Ordinal}
	var err error
	switch s.content, err = checkpoints.ContentAt(store, s.ordinal); {
	case errors.As(err, new(*fs.PathError)) && !errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("%w: %w", ErrStorage, err)
	case err != nil: // a damaged checkpoint shows nothing
	case process && s.content == delivery.Nothing: // release 3 could make that before a process had attached
	case s.hasRecords() && !g.dir.Used(): // it is from a backup
	default:
		return s, nil
	}
	return nil, nil
}

// admits returns an error if an application of this way would make other checkpoints than the one that ran here before.
// since is its app.LateSnapshotter version, or 0. Any goroutine may call it.
func (g *usageGuard) admits(way app.Way, since int) error {
	g.mu.Lock()
	used, stored := g.used, g.stored
	g.mu.Unlock()
	has, version := way == app.EnginesWay, g.version
	had, evidence := used.Way == app.EnginesWay.String(), datadir.ApplicationFile
	switch {
	case used.Way == way.String():
		return nil
	case used.Way != "":
	case stored == nil || (stored.content == delivery.Snapshot) == has:
		return nil
	case has && since > 0 && stored.hasRecords() && feature.CheckpointContent.In(g.rules):
		return nil // release 3 has not run this epoch: the operator has removed ApplicationFile
	default:
		had, evidence = !has, fmt.Sprintf("checkpoint %d", stored.ordinal)
	}
	hint := ""
	if used.Way != "" {
		hint = " (if only this replica ran the wrong application, remove " + datadir.ApplicationFile + ")"
	}
	switch {
	case had:
		return fmt.Errorf("cannot remove snapshots from the application of r%d: it had them at application version %d "+
			"(%s), so the records that it needs instead are not kept; run the application with snapshots%s", g.self, version,
			evidence, hint)
	case has && used.Way != app.OwnWay.String():
		return fmt.Errorf("cannot add snapshots to the application of r%d: it had none at application version %d (%s), "+
			"so its checkpoints would differ from those of its peers; implement app.LateSnapshotter with SnapshotsSince() "+
			"= %d, install that at every replica, then run prime change application_version=%[4]d%s", g.self, version,
			evidence, version+1, hint)
	}
	return fmt.Errorf("cannot change how the application of r%d transfers state: its method was %q (%s) and is now %q, "+
		"so it could not exchange state with its peers; run the previous application%s",
		g.self, used.Way, evidence, way, hint)
}

// expected returns the way of a process that has not attached: that of the one before, or else with snapshots.
func (g *usageGuard) expected() app.Way {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, way := range []app.Way{app.NoWay, app.OwnWay} {
		if g.used.Way == way.String() {
			return way
		}
	}
	return app.EnginesWay
}

// undelivered reports whether no application has executed a record in this directory. Without ApplicationFile, the
// directory is either new or from an early release, which its log decides.
func (g *usageGuard) undelivered(emptyLog bool) bool {
	return g.found.Way == "" && !g.found.Older && g.stored == nil && (g.found.First != 0 || emptyLog)
}

// uses records the way of the application that has begun to execute the stream. The applier calls it before the first
// result or checkpoint of that application.
func (g *usageGuard) uses(way app.Way) {
	g.recordUsage(datadir.Usage{First: g.first, Version: g.version, Way: way.String()})
}

// recordUsage writes ApplicationFile, unless that has this content already.
func (g *usageGuard) recordUsage(u datadir.Usage) {
	g.mu.Lock()
	known := g.used == u
	g.used = u
	g.mu.Unlock()
	if known || g.dir == nil {
		return
	}
	if err := g.dir.SetUsage(u); err != nil {
		g.log.Warn("cannot record how the application transfers state; the next start checks the newest checkpoint instead",
			"file", datadir.ApplicationFile, "error", err)
	}
}

// ApplicationKind is the kind of the replica's application; unknown until a separate process has attached.
func (n *Node) ApplicationKind() delivery.Kind { return n.deliver.Kind() }

// ConflictsWith reports whether a peer with this kind of application would end the epoch with another checkpoint.
func (n *Node) ConflictsWith(peer delivery.Kind) bool { return n.deliver.Conflicts(peer) }
