package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/backup"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/shell"
)

// restoreCmd is prime restore.
type restoreCmd struct {
	Dir         string `required:"" placeholder:"DIR" help:"Directory of a new cluster that has never run, or of one of its replicas."`
	OperatorKey string `placeholder:"FILE" help:"Your operator private key for the new cluster."`
	Signed      string `placeholder:"FILE" help:"Authorization file for other operators and machines. With --operator-key your signature is added; otherwise it is only read."`
	OwnSettings bool   `help:"Keep the new cluster's clients, readers and limits instead of the backup's."`
	trustFlag
	askFlags
	File string `arg:"" optional:"" help:"File created by prime backup. If omitted, the replica fetches the state from one that was given the file."`

	etcd bool // the cluster is prime-etcd's
}

// Help is shown below the flags.
func (*restoreCmd) Help() string {
	return `Create the new cluster as usual, with any number of replicas, but do not start it. It takes the state,
clients, readers and limits from the backup, and continues with the next epoch and the next ordinal. It has a new
cluster ID and new keys, so it cannot be confused with the cluster that was backed up. Give clients the cluster.toml
that this command writes. With a backup of prime-etcd, the new cluster's frontends are authorized in addition to the
old cluster's (docs/etcd/recovery.md).

Example, on one machine:
  prime init --dir again
  prime restore --dir again --operator-key again/operator.key --trust plant-7 monday.backup

On several machines, after prime keygen and prime join: each operator signs, at least one replica is restored from
the backup, and the other replicas need only the authorization.

Example, on several machines:
  prime restore --dir plant-8 --operator-key anna.key --signed restore.json --trust plant-7 monday.backup
  prime restore --dir /var/lib/prime/r1 --signed restore.json monday.backup
  prime restore --dir /var/lib/prime/r2 --signed restore.json`
}

// restoreView is the result of prime restore as scripts see it.
type restoreView struct {
	Outcome     string              `json:"outcome"` // signed: more operators have to; or restored
	Epoch       uint32              `json:"epoch"`   // in which the cluster begins
	Digest      string              `json:"digest"`  // of that epoch's configuration
	Restored    *reconfig.Restored  `json:"restored"`
	Differences []config.Difference `json:"differences"` // from the cluster as it was made
	Replicas    []int               `json:"replicas"`    // whose folders are ready
	Left        []string            `json:"left"`        // what is left to do

	Frontends []string `json:"frontends,omitempty"` // directories of prime-etcd that are ready
}

// Run restores.
func (c *restoreCmd) Run(g *globals) error {
	switch {
	case c.OperatorKey == "" && c.Signed == "":
		return usageError(errors.New("--operator-key: specify your operator private key for the new cluster, or use " +
			"--signed with a file that the operators have signed"))
	case c.File == "" && (c.OperatorKey != "" || c.Trust != ""):
		return usageError(errors.New("specify a file created by prime backup"))
	case c.OwnSettings && c.OperatorKey == "":
		return usageError(errors.New(
			"--own-settings: requires --operator-key; the signed file already determines the settings"))
	}
	folders, err := c.folders()
	if err != nil {
		return err
	}
	var from *backup.File
	if c.File != "" {
		if from, err = c.open(g.ctx, c.File); err != nil {
			return err
		}
		defer from.Close()
	}
	if c.etcd, err = isEtcd(g, folders, from); err != nil {
		return err
	}
	var d *reconfig.Document
	if c.OperatorKey != "" {
		d, err = c.sign(g, folders, from)
	} else {
		d, err = c.read(folders, from)
	}
	if err != nil {
		return err
	}
	v := restoreView{Outcome: "restored", Epoch: d.Change.Epoch, Digest: fmt.Sprintf("%x", d.Change.Next.Digest()),
		Restored: d.Restored(), Differences: restoreDifferences(folders[0].Cluster, d), Replicas: []int{}}
	if d.CheckSigned(folders[0].Operators) != nil {
		v.Outcome, v.Left = "signed", []string{fmt.Sprintf("%d of %d operators have signed; the next operator runs the "+
			"same command with %s and their own key", len(d.Signers()), folders[0].Operators.Quorum, c.Signed)}
		return c.result(g, &v)
	}
	for _, f := range folders {
		if err := f.Restore(g.ctx, d, from); err != nil {
			return err
		}
		if f.Replica != 0 {
			v.Replicas = append(v.Replicas, f.Replica)
		}
	}
	last := []string{"give clients and readers the updated " + filepath.Join(c.Dir, config.ClusterFile) + ", as it is now"}
	if c.etcd {
		if last, err = c.finishEtcd(g, d, &v); err != nil {
			return err
		}
	}
	v.Left = append(c.left(d, folders, from != nil), last...)
	return c.result(g, &v)
}

// folders are the one that was named, and those of replicas in it.
func (c *restoreCmd) folders() (all []*backup.Folder, err error) {
	for _, dir := range slices.Compact(append([]string{c.Dir}, memberFolders(c.Dir)...)) {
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
func (c *restoreCmd) sign(g *globals, folders []*backup.Folder, from *backup.File) (*reconfig.Document, error) {
	made := folders[0]
	key, err := c.prepare(g, c.OperatorKey)
	if err != nil {
		return nil, err
	}
	if err := maySign(&made.Operators, key); err != nil {
		return nil, err
	}
	frontends, err := c.frontendKeys(made.Cluster, from)
	if err != nil {
		return nil, err
	}
	d, err := from.Change(made.Cluster, made.Operators, c.OwnSettings, frontends)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(fitsAll(folders, d), c.checkEtcd(d.Change.Next)); err != nil {
		return nil, err
	}
	if c.Signed == "" && (made.Operators.Quorum > 1 || len(elsewhere(made.Cluster, folders)) > 0) {
		return nil, usageError(errors.New(
			"--signed: other operators or machines need your signature; specify a file to write it to"))
	}
	if d, err = c.signedSoFar(d); err != nil {
		return nil, err
	}
	if err := viewOfBackup(c.File, from).print(g.err, c.verdict()); err != nil {
		return nil, err
	}
	for _, difference := range restoreDifferences(made.Cluster, d) {
		fmt.Fprintln(g.err, difference)
	}
	fmt.Fprintln(g.err, "later updates of the original cluster are not in the backup; "+
		"if that cluster is still running, the two will diverge")
	if c.etcd && !c.OwnSettings {
		fmt.Fprintln(g.err, "frontends that were revoked after the backup have access again, unless --trust is a "+
			"configuration from after the revocation; review the keys above, or use --own-settings")
	}
	if err := c.confirm(g, "authorize the new cluster to start from this backup?"); err != nil {
		return nil, err
	}
	if d.Sign(key); c.Signed != "" {
		err = fsutil.Replace(c.Signed, d.Encode())
	}
	return d, err
}

// signedSoFar is a change with the signatures that other operators have given it.
func (c *restoreCmd) signedSoFar(d *reconfig.Document) (*reconfig.Document, error) {
	if _, err := os.Lstat(c.Signed); errors.Is(err, fs.ErrNotExist) { // as it is without the flag
		return d, nil
	}
	signed, err := readChange(c.Signed)
	if err == nil && signed.Digest() != d.Digest() {
		err = usageError(fmt.Errorf("--signed: %s is for a different backup, cluster or settings, and was not modified; "+
			"use the same arguments as the previous operator, or choose another name", c.Signed))
	}
	return signed, err
}

// read reads the change that operators have signed.
func (c *restoreCmd) read(folders []*backup.Folder, from *backup.File) (*reconfig.Document, error) {
	d, err := readChange(c.Signed)
	if err != nil {
		return nil, err
	}
	if err = fitsAll(folders, d); err == nil {
		err = d.CheckSigned(folders[0].Operators)
	}
	for _, p := range config.Problems(err) {
		if p.File == "" {
			p.File = c.Signed
		}
	}
	if err == nil && from != nil && !from.Names(d) {
		err = usageError(fmt.Errorf("%s is not the backup that the operators authorized; they authorized a restore %s",
			c.File, restoredText(d.Restored())))
	}
	return d, err
}

// restoreDifferences is what a change makes different in a new cluster, but for the checkpoint that it names.
func restoreDifferences(made config.Cluster, d *reconfig.Document) []config.Difference {
	made.Survivors = d.Change.Next.Survivors
	return append([]config.Difference{}, made.Differences(d.Change.Next)...)
}

// left is what people have to do next.
func (c *restoreCmd) left(d *reconfig.Document, folders []*backup.Folder, planted bool) (left []string) {
	here := slices.IndexFunc(folders, func(f *backup.Folder) bool { return f.Replica != 0 })
	if len(elsewhere(d.Change.Next, folders)) > 0 && (c.OperatorKey != "" || here != 0) {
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
			runCommand(folders[here].Dir))
	case !runsEtcd(folders[here].Dir):
		left = append(left, `the backup is of prime-etcd: set app.kind = "etcd" in each replica's node.toml`)
	}
	return append(left, "start each replica: "+etcdCommand(folders[here].Dir))
}

// result ends the command.
func (c *restoreCmd) result(g *globals, v *restoreView) error {
	if c.JSON {
		return g.printJSON(v)
	}
	if v.Outcome == "signed" {
		fmt.Fprintln(g.out, "signed; nothing is restored yet")
	} else {
		fmt.Fprintf(g.out, "%s starts epoch %d %s\n", c.Dir, v.Epoch, restoredText(v.Restored))
	}
	for _, line := range v.Left {
		fmt.Fprintln(g.out, line)
	}
	return nil
}
