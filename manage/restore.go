package manage

import (
	"cmp"
	"context"
	"crypto"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/backup"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/shell"
	"github.com/primebft/prime/internal/sys/vfs"
)

// RestoreOptions are the flags of prime restore.
type RestoreOptions struct {
	// Trust is a cluster.toml of the cluster from which the backup must come, or its directory, or [TrustNone]. It is
	// required with keys. If it is newer than the backup, its clients and readers replace the backup's, and a restore
	// that would list a key revoked in between is refused.
	Trust string
	// Signed names the authorization file for other operators and machines. With keys, their signatures are added to it,
	// and it is created if necessary. Without keys, it is only read.
	Signed string
	// OwnSettings keeps the new cluster's clients, readers and limits instead of the backup's. It requires keys.
	OwnSettings bool
	// TrustEarlier is an older cluster.toml, or its directory, for a backup whose signing keys were retired before the
	// epoch of Trust. It only verifies the backup: the clients and readers still come from Trust, which is required.
	TrustEarlier string
	// KeepRevisions keeps the revisions and history of a backup of prime-etcd, so that watchers can miss writes. It
	// covers the frontends in Cluster.Dir; Restored.Left has the step for others.
	KeepRevisions bool
	// ApplicationVersion is the version of the new cluster's first record, for a program that can restore the backup but
	// no longer executes its version. It cannot be lower than the backup's, and requires keys. 0 keeps the backup's.
	ApplicationVersion int
}

// Restored is the result of a restore.
type Restored struct {
	Plan
	Outcome Outcome  // OutcomeRestored, or OutcomeSigned if more operators have to sign
	Summary string   // the outcome in one line
	Left    []string // the operator's remaining steps, one per line

	// The source of the state, which is also known without the backup file.
	SourceID    [32]byte  // ID of the cluster that was backed up
	SourceEpoch uint32    // epoch in which the backup was taken
	Ordinal     uint64    // the last one that the backup includes
	Time        time.Time // the agreed timestamp of Ordinal

	Replicas  []int    // IDs of the replicas whose directories are ready to start
	Frontends []string // directories of prime-etcd frontends that are ready to start
}

// Restore initializes a new cluster from a backup file. It is prime restore. Cluster.Dir is the directory of a cluster
// that has never run, or of one of its replicas, and the keys are those of the new cluster's operators. An interrupted
// restore can be repeated.
//
// On several machines, the operators first sign with RestoreOptions.Signed. Each replica then calls Restore with that
// file and no keys. At least one needs the backup; the others pass an empty file name and fetch the state from it.
func (c Cluster) Restore(ctx context.Context, file string, options RestoreOptions,
	keys ...crypto.Signer) (*Restored, error) {
	return run(ctx, c, func(call *call) (*Restored, error) {
		r := &restorer{call: call, RestoreOptions: options, file: file}
		if len(keys) == 0 { // the operators' authorization names the backup
			r.Trust = cmp.Or(r.Trust, TrustNone)
		}
		if err := r.check(keys); err != nil {
			return nil, err
		}
		return r.restore()
	})
}

// restorer is a restore in progress.
type restorer struct {
	*call
	RestoreOptions
	file    string // the backup; may be empty
	signers []reconfig.Signer
	trusted config.Cluster // from Trust; zero without it
	etcd    bool           // the cluster runs prime-etcd
}

// check validates the arguments, and keeps the keys.
func (c *restorer) check(keys []crypto.Signer) (err error) {
	switch signs := len(keys) > 0; {
	case !signs && c.Signed == "":
		return errkind.Invalid(errors.New("--operator-key: specify your operator private key for the new cluster, or use " +
			"--signed with a file that the operators have signed"))
	case c.file == "" && (signs || c.Trust != TrustNone):
		return errkind.Invalid(errors.New("specify a file created by prime backup"))
	case c.Trust == "":
		return errNoTrust
	case c.TrustEarlier != "" && c.Trust == TrustNone:
		return errkind.Invalid(errors.New("--trust-earlier: requires --trust with the newest configuration"))
	case c.OwnSettings && !signs:
		return errkind.Invalid(errors.New(
			"--own-settings: requires --operator-key; the signed file already determines the settings"))
	case c.ApplicationVersion != 0 && !signs:
		return errkind.Invalid(errors.New(
			"--application-version: requires --operator-key; the signed file already determines the version"))
	case signs:
		c.signers, err = newSigners(keys)
	}
	return err
}

// restore verifies the backup, signs or reads the authorization, and applies it.
func (c *restorer) restore() (*Restored, error) {
	folders, err := c.folders()
	if err != nil {
		return nil, err
	}
	var from *backup.File
	if c.file != "" {
		trust := anchors{current: c.Trust, earlier: c.TrustEarlier, restoring: true}
		if from, c.trusted, err = openBackup(c.ctx, c.file, trust); err != nil {
			return nil, err
		}
		defer from.Close()
	}
	if c.etcd, err = c.isEtcd(folders, from); err != nil {
		return nil, err
	}
	if c.KeepRevisions && !c.etcd {
		return nil, errkind.Invalid(errors.New("--keep-revisions: the backup is not of prime-etcd; remove the flag"))
	}
	authorize := c.read
	if len(c.signers) > 0 {
		authorize = c.sign
	}
	d, err := authorize(folders, from)
	if err != nil {
		return nil, err
	}
	source := d.Restored()
	v := &Restored{Plan: c.plan(folders[0].Cluster, d, from), SourceID: d.Change.Survivors.Backup.Cluster,
		SourceEpoch: source.Epoch, Ordinal: source.Ordinal, Time: source.Time}
	if d.CheckSigned(folders[0].Operators) != nil {
		v.Outcome, v.Summary = OutcomeSigned, "signed; nothing is restored yet"
		v.Left = []string{fmt.Sprintf("%d of %d operators have signed; the next operator runs the "+
			"same command with %s and their own key", len(d.Signers()), folders[0].Operators.Quorum, c.Signed)}
		return v, nil
	}
	for _, f := range folders {
		if err := f.Restore(c.ctx, d, from); err != nil {
			return nil, err
		}
		if f.Replica != 0 {
			v.Replicas = append(v.Replicas, f.Replica)
		}
	}
	dir := c.options.Dir
	last := []string{"give clients and readers the updated " + filepath.Join(dir, config.ClusterFile) + ", as it is now"}
	if c.etcd {
		if last, err = c.finishEtcd(d, v); err != nil {
			return nil, err
		}
	}
	v.Outcome, v.Left = OutcomeRestored, append(c.left(d, folders, from != nil), last...)
	v.Summary = fmt.Sprintf("%s starts epoch %d %s", dir, d.Change.Epoch, backup.RestoredText(source))
	return v, nil
}

// folders are the one that was named, and those of replicas in it.
func (c *restorer) folders() (all []*backup.Folder, err error) {
	for _, dir := range slices.Compact(append([]string{c.options.Dir}, clusterdir.Members(c.options.Dir)...)) {
		f, err := backup.ReadFolder(dir)
		if err != nil {
			return nil, err
		}
		all = append(all, f)
	}
	return all, nil
}

// fitsAll says why a folder cannot begin by a change, before anything is written to one.
func fitsAll(folders []*backup.Folder, d *reconfig.Document) error {
	for _, f := range folders {
		if err := f.Fits(d); err != nil {
			return err
		}
	}
	return nil
}

// elsewhere are the replicas of a cluster whose folders are not among these.
func elsewhere(cluster config.Cluster, folders []*backup.Folder) (ids []int) {
	for _, r := range cluster.Replicas {
		if !slices.ContainsFunc(folders, func(f *backup.Folder) bool { return f.Replica == r.ID }) {
			ids = append(ids, r.ID)
		}
	}
	return ids
}

// sign makes the change that names the backup, asks the operator, and signs it.
func (c *restorer) sign(folders []*backup.Folder, from *backup.File) (*reconfig.Document, error) {
	made := folders[0]
	if err := maySign(&made.Operators, c.signers); err != nil {
		return nil, err
	}
	d, err := from.Change(made.Cluster, made.Operators, c.OwnSettings, func(next *config.Cluster) {
		c.setAccess(next, made.Cluster, from)
		next.ApplicationVersion = cmp.Or(c.ApplicationVersion, next.ApplicationVersion)
		if slices.ContainsFunc(folders, (*backup.Folder).RunsClassic) { // its version selects the protection against forgery
			next.ApplicationVersion = max(next.ApplicationVersion, made.Cluster.ApplicationVersion)
		}
		c.raiseEtcdVersion(next, made.Cluster)
	})
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(fitsAll(folders, d), c.checkEtcd(d.Change.Next), c.checkRevoked(&d.Change.Next, from)); err != nil {
		return nil, err
	}
	if err := checkStrict(folders, d); err != nil {
		return nil, err
	}
	if c.Signed == "" && (made.Operators.Quorum > len(c.signers) || len(elsewhere(made.Cluster, folders)) > 0) {
		return nil, errkind.Invalid(errors.New(
			"--signed: other operators or machines need your signature; specify a file to write it to"), ErrSignatures)
	}
	if d, err = c.signedSoFar(d); err != nil {
		return nil, err
	}
	if err := c.ask("authorize the new cluster to start from this backup?", c.plan(made.Cluster, d, from)); err != nil {
		return nil, c.stopped(err)
	}
	if err = signAll(d, c.signers); err == nil && c.Signed != "" {
		err = saveSignatures(c.Signed, d)
	}
	return d, err
}

// plan describes the restore to the caller. from may be nil.
func (c *restorer) plan(made config.Cluster, d *reconfig.Document, from *backup.File) Plan {
	made.Survivors = d.Change.Next.Survivors // the checkpoint that the change names is no difference
	p := Plan{Next: cloneCluster(d.Change.Next), Operators: cloneOperators(&d.Change.Operators),
		Differences: append([]config.Difference{}, made.Differences(d.Change.Next)...)}
	var lines []string
	if from != nil {
		p.Backup = describeBackup(c.file, from, c.Trust != TrustNone)
		lines = append(lines, p.Backup.String(), backup.Verdict(p.Backup.Trusted))
	}
	for _, difference := range p.Differences {
		lines = append(lines, difference.String())
	}
	lines = append(lines, "later updates of the original cluster are not in the backup; "+
		"if that cluster is still running, the two will diverge")
	p.Text = strings.Join(slices.Concat(lines, c.accessNote(from), c.restrictionNote(&d.Change.Next, from)), "\n")
	return p
}

// signedSoFar is a change with the signatures that other operators have given it.
func (c *restorer) signedSoFar(d *reconfig.Document) (*reconfig.Document, error) {
	if _, err := vfs.Lstat(c.Signed); errors.Is(err, fs.ErrNotExist) { // as it is without the flag
		return d, nil
	}
	signed, err := clusterdir.ReadChange(c.Signed)
	if err == nil && signed.Digest() != d.Digest() {
		err = errkind.Invalid(fmt.Errorf(
			"--signed: %s is for a different backup, cluster or settings, and was not modified; "+
				"use the same arguments as the previous operator, or choose another name", c.Signed))
	}
	return signed, err
}

// read reads the change that operators have signed.
func (c *restorer) read(folders []*backup.Folder, from *backup.File) (*reconfig.Document, error) {
	d, err := clusterdir.ReadChange(c.Signed)
	if err != nil {
		return nil, err
	}
	if err = fitsAll(folders, d); err == nil {
		err = errkind.Mark(d.CheckSigned(folders[0].Operators), ErrSignatures)
	}
	for _, p := range config.Problems(err) {
		if p.File == "" {
			p.File = c.Signed
		}
	}
	if err == nil && from != nil && !from.Names(d) {
		err = errkind.Invalid(fmt.Errorf(
			"%s is not the backup that the operators authorized; they authorized a restore %s",
			c.file, backup.RestoredText(d.Restored())))
	}
	if err == nil && from != nil {
		err = from.Cluster.CheckApplicationVersion(d.Change.Next)
	}
	return d, cmp.Or(err, c.checkEtcd(d.Change.Next), c.checkRevoked(&d.Change.Next, from), checkStrict(folders, d))
}

// left is what people have to do next.
func (c *restorer) left(d *reconfig.Document, folders []*backup.Folder, planted bool) (left []string) {
	here := slices.IndexFunc(folders, func(f *backup.Folder) bool { return f.Replica != 0 })
	if len(elsewhere(d.Change.Next, folders)) > 0 && (len(c.signers) > 0 || here != 0) {
		left = append(left, fmt.Sprintf(
			"copy %s to the other replicas' machines, and the backup to at least one; then run there: %s",
			c.Signed, shell.Command("prime", "restore", "--dir", "DIR", "--signed", shell.Name(c.Signed), "BACKUP")))
	}
	if here >= 0 && !planted {
		left = append(left, "this replica will fetch the state from a replica that was given the backup file")
	}
	switch {
	case here < 0:
		return left
	case !c.etcd:
		return append(left, "configure the backup's application in node.toml, then start each replica: "+
			clusterdir.RunCommand(folders[here].Dir))
	case !clusterdir.RunsEtcd(folders[here].Dir):
		left = append(left, `the backup is of prime-etcd: set app.kind = "etcd" in each replica's node.toml`)
	}
	return append(left, "start each replica: "+clusterdir.EtcdCommand(folders[here].Dir))
}
