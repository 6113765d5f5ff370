package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/widearea"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

const createCluster = "create a new cluster with prime init or prime-etcd init, or with prime keygen and prime join"

// Change is the one by which a cluster that has never run begins with the backup. Nobody has signed it yet. The same
// arguments give the same change.
//
// The cluster keeps its name, id, replicas and rules. Its epoch is the one after the backup's, so that applications see
// no record go back. All else is as in the backup; with ownSettings only the version of the application is. The edits
// are applied to the result.
func (f *File) Change(made config.Cluster, operators reconfig.Operators, ownSettings bool,
	edits ...func(*config.Cluster)) (*reconfig.Document, error) {
	if made.ID == f.Cluster.ID {
		return nil, &config.Problem{What: "the backup is of this same cluster, which may have advanced since",
			Remedy: createCluster + ", and restore the backup there"}
	}
	next := made
	if !ownSettings {
		next = f.Cluster
		next.Name, next.ID, next.Rules, next.Reset = made.Name, made.ID, made.Rules, made.Reset
		next.F, next.K, next.Replicas, next.Proof = made.F, made.K, made.Replicas, made.Proof
		if !feature.Rates.In(f.Cluster.Rules) && feature.Rates.In(made.Rules) {
			addRates(&next.Limits, made)
		}
	}
	next.Epoch, next.ApplicationVersion, next.FormerF = f.Cluster.Epoch+1, f.Cluster.ApplicationVersion, 0
	for _, edit := range edits {
		edit(&next)
	}
	next.RulesSince = reconfig.RulesSince(f.Cluster, next)
	if err := f.Cluster.CheckApplicationVersion(next); err != nil {
		return nil, err
	}
	d, err := reconfig.NewDocument(reconfig.Change{
		Cluster: next.ID, Epoch: next.Epoch, Before: f.Cluster.Digest(), Next: next, Until: reconfig.Forever,
		Operators: operators,
		Survivors: &reconfig.Survivors{Ordinal: f.Manifest.Ordinal, Digest: f.Manifest.Digest(),
			Newest: f.Manifest.Ordinal, Form: f.form, Backup: &reconfig.Backup{Cluster: f.Cluster.ID, Time: f.Time}},
	})
	if err != nil {
		return nil, err
	}
	if _, err := host.CarrySurvivors(f.state, d); err != nil { // as every replica will
		return nil, fmt.Errorf("the new cluster cannot start from this backup: %w", err)
	}
	return d, nil
}

// addRates gives the new cluster's rates to limits from before rules 7. If the new cluster has none, the backup of a
// wide-area cluster gets those of config.PresetWAN, as it would from prime change rules=7.
func addRates(l *config.Limits, made config.Cluster) {
	var preset config.Limits
	if widearea.Limits(0, l.NamedBytes) {
		preset = config.PresetWAN.Limits(len(made.Replicas))
	}
	l.OriginRate = cmp.Or(made.Limits.OriginRate, preset.OriginRate)
	l.ProposalRate = cmp.Or(made.Limits.ProposalRate, preset.ProposalRate)
	l.UpdateRate, l.CheckpointInterval = made.Limits.UpdateRate, made.Limits.CheckpointInterval
}

// Application returns a reader of the application's snapshot.
func (f *File) Application(ctx context.Context) io.Reader {
	return &stream{ctx: ctx, f: f, next: f.Manifest.HeadBlocks(), block: make([]byte, f.Manifest.BlockSize)}
}

// Names reports whether a change names the backup.
func (f *File) Names(d *reconfig.Document) bool {
	return d.Restored() != nil && d.Change.Survivors.Digest == f.Manifest.Digest()
}

// Folder is that of a new cluster, or of one of its replicas.
type Folder struct {
	Dir       string
	Cluster   config.Cluster
	Operators reconfig.Operators
	Replica   int // 0: it is the cluster's

	cfg config.Config // of the replica
}

// ReadFolder reads a folder in which a backup is to be restored.
func ReadFolder(dir string) (*Folder, error) {
	f := &Folder{Dir: dir}
	_, err := vfs.Lstat(filepath.Join(dir, config.NodeFile))
	if err == nil {
		f.cfg, err = config.Load(dir)
		f.Cluster, f.Replica = f.cfg.Cluster, f.cfg.Node.ID
	} else if errors.Is(err, os.ErrNotExist) {
		f.Cluster, err = config.LoadCluster(filepath.Join(dir, config.ClusterFile))
	}
	if err != nil {
		return nil, err
	}
	f.Operators, err = reconfig.ReadOperators(dir)
	if errors.Is(err, os.ErrNotExist) {
		err = &config.Problem{File: dir, What: "it has no " + reconfig.OperatorsFile + ", and a restore must be signed by " +
			"operators", Remedy: "install them with prime operators, or get the file from an operator"}
	}
	return f, err
}

// RunsClassic reports whether the directory is that of a prime-classic daemon.
func (f *Folder) RunsClassic() bool { return f.cfg.Node.App.Kind == config.AppClassic }

// Fits says why the folder cannot begin with the backup that a change names. It changes nothing.
func (f *Folder) Fits(d *reconfig.Document) error {
	if err := d.CheckRestores(f.Cluster, f.Operators); err != nil {
		return err
	}
	changes, err := reconfig.OpenChain(f.Dir)
	if err != nil {
		return err
	}
	all := changes.After(0)
	if len(all) == 1 && all[0].Digest() == d.Digest() && f.Cluster.Epoch <= d.Change.Epoch {
		return nil // it was stopped on the way, or the replica lacks the checkpoint
	}
	const remedy = `if the restored cluster runs, and this replica is not in it, see "Add a replica that was missed" in ` +
		"docs/operate/backup.md; otherwise " + createCluster + ", and do not start it"
	dir, err := datadir.Read(f.Dir)
	if err != nil {
		return err
	}
	found, err := dir.Situation(f.cfg)
	if err != nil {
		return err
	}
	unused, err := f.unused(dir, found)
	switch {
	case err != nil:
		return err
	case len(all) == 1 && all[0].Restored() != nil:
		return &config.Problem{File: f.Dir, What: "another backup, or the same with other settings, has been restored here",
			Remedy: remedy}
	case len(all) > 0 || f.Cluster.Epoch > 1 || f.Replica != 0 && !unused:
		return &config.Problem{File: f.Dir,
			What:   "its cluster has already run, or its key is not marked as new; a backup overwrites no state",
			Remedy: remedy}
	case f.Replica != 0 && f.cfg.Node.Storage.Mode != config.StorageDurable:
		return &config.Problem{File: filepath.Join(f.Dir, config.NodeFile), Field: "storage.mode",
			What: "an ephemeral replica cannot start from a backup", Remedy: `write "durable"`}
	}
	return nil
}

// unused reports whether the replica has signed and stored nothing. It may have been started, because it is marked as
// new until just before its first signature. The other conditions guard against a mark that was put back by hand.
func (f *Folder) unused(dir *datadir.Dir, found membership.Situation) (bool, error) {
	if !found.New || found.Marker != membership.DurableMarker {
		return found.New && found.Marker == membership.NoMarker, nil
	}
	usage, err := dir.Usage()
	stored, unlisted := vfs.Match(filepath.Join(f.Dir, checkpoints.Directory), "*")
	stored = slices.DeleteFunc(stored, func(path string) bool { return filepath.Base(path) == snapshot.BlocksDir })
	return usage.Way == "" && len(stored) == 0, cmp.Or(err, unlisted)
}

// Restore lets the folder begin with the backup that a change names, which its operators have signed. Without the file
// a replica gets the state from one that has it. It can be called again, if it was stopped or lacked the file.
func (f *Folder) Restore(ctx context.Context, d *reconfig.Document, from *File) error {
	if f.Replica == 0 {
		return f.restore(ctx, d, nil)
	}
	return dirlock.Aside(f.Dir, func() error { return f.restore(ctx, d, from) })
}

func (f *Folder) restore(ctx context.Context, d *reconfig.Document, from *File) error {
	if err := cmp.Or(f.Fits(d), d.CheckSigned(f.Operators)); err != nil {
		return err
	}
	next := f.cfg
	next.Cluster = d.Change.Next
	if f.Replica != 0 {
		if err := next.Validate(); err != nil {
			return err
		}
		// As for all that join later, the stream began in epoch 1.
		text := fmt.Appendf(nil, "This replica began with a backup in epoch %d. Leave this file here.\n", d.Change.Epoch)
		if err := fsutil.Replace(filepath.Join(f.Dir, config.JoinedFile), text); err != nil {
			return err
		}
	}
	changes, err := reconfig.OpenChain(f.Dir)
	if err != nil {
		return err
	}
	if err := changes.Begin(d); err != nil { // from here on a replica that starts does the rest by itself
		return err
	}
	if f.Cluster.Epoch != d.Change.Epoch { // otherwise it stays, with addresses that were corrected since
		// A replica that was started too early has recorded the earlier configuration.
		if err := vfs.RemoveAll(filepath.Join(f.Dir, config.StartedFile)); err != nil {
			return err
		}
		if err := fsutil.SyncFolder(f.Dir); err != nil {
			return err
		}
		text := next.Cluster.Encode()
		if f.Replica == 0 {
			text = addressbook.Encode(addressbook.Inherit(next.Cluster, f.Cluster))
		}
		if err := fsutil.Replace(filepath.Join(f.Dir, config.ClusterFile), text); err != nil {
			return err
		}
	}
	if from == nil {
		return nil
	}
	if err := checkpoints.Plant(next, from.Manifest, from.blocks(ctx)); err != nil {
		return fmt.Errorf("%s does not have the backup's state yet: %w", f.Dir, err)
	}
	return nil
}
