package main

import (
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/alecthomas/kong"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/ops/backup"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/manage"
)

// backupCmd is prime backup.
type backupCmd struct {
	Take  backupTakeCmd  `cmd:"" default:"withargs" help:"Back up the state of a running cluster to a file. The word take is optional."`
	Check backupCheckCmd `cmd:"" help:"Verify a backup and show when it was taken."`
}

// backupTakeCmd is prime backup take.
type backupTakeCmd struct {
	Dir     string        `required:"" placeholder:"DIR" help:"Cluster directory, or a copy of cluster.toml."`
	Key     string        `placeholder:"FILE" help:"Private key of a reader. Default: DIR/client.key. Not needed if any key may read."`
	Newest  bool          `help:"Use the newest existing checkpoint instead of waiting. Later updates are not included."`
	Timeout time.Duration `default:"3h" help:"Time limit for the whole backup. The default limits only the time without progress."`
	JSON    bool          `name:"json" help:"Print the result as JSON."`
	File    string        `arg:"" help:"New file to create. - is not standard output."`
}

// Help is shown below the flags.
func (*backupTakeCmd) Help() string {
	return `Runs on any machine that can reach the replicas' client ports. The backup contains a checkpoint,
cluster.toml and the signatures of at least f+1 replicas. It contains no private keys, but it does contain the whole
application state. The file is created atomically. While the command runs, it needs free space of twice the backup's
size.

The backup includes every update that was acknowledged before the command started. The command has the replicas
take a checkpoint for this, which they do at most every 5 seconds. A cluster with rules 5 or lower takes none on
request, so the command waits for the next one: up to an hour under light load. --newest does not wait.

Example:
  prime backup --dir demo monday.backup
  prime backup take --dir plant-7/cluster.toml --key reader.key --newest monday.backup`
}

// explicitTimeout returns --timeout if the command line has it. Otherwise it returns 0, so that package manage limits
// only the time without progress.
func (c *backupTakeCmd) explicitTimeout(line *kong.Context) time.Duration {
	if hasFlag(line, "timeout") {
		return c.Timeout
	}
	return 0
}

// Run takes the backup.
func (c *backupTakeCmd) Run(g *globals, line *kong.Context) error {
	if c.Timeout <= 0 {
		return usageError(errors.New("--timeout: must be a positive duration, such as 30m"))
	}
	options := manage.BackupOptions{Newest: c.Newest}
	if file := clusterdir.ClientKey(c.Key, c.Dir); file != "" {
		key, err := config.ReadKey(file)
		if err != nil {
			return err
		}
		options.Key = key
	}
	cluster := manage.Cluster{Dir: c.Dir, Timeout: c.explicitTimeout(line), Log: g.log,
		Progress: func(p manage.Progress) { fmt.Fprintln(g.err, p.Text) }}
	b, err := cluster.Backup(g.ctx, c.File, options)
	if err != nil {
		return err
	}
	if c.JSON {
		return g.printJSON(struct {
			backupView
			Fresh bool `json:"fresh"` // it has all that was ordered when the command began
		}{viewOfBackup(b), !c.Newest})
	}
	last := "the backup includes everything that was ordered before this command started"
	if c.Newest {
		last = fmt.Sprintf("the backup does not include updates ordered in the last %s",
			time.Since(b.Time).Round(time.Second))
		if b.Time.After(time.Now()) {
			last = "the backup does not include later updates; its age is unknown, because the cluster's agreed time is ahead " +
				"of the local clock"
		}
	}
	_, err = fmt.Fprintf(g.out, "%s\n%s\n", b, last)
	return err
}

// trustFlag is how somebody says which cluster a backup has to be of.
type trustFlag struct {
	Trust string `placeholder:"FILE|none" help:"The current cluster.toml of the cluster that was backed up, or its directory. none accepts a backup of any origin."`
}

// backupCheckCmd is prime backup check.
type backupCheckCmd struct {
	trustFlag
	JSON bool   `name:"json" help:"Print the result as JSON."`
	File string `arg:"" help:"File created by prime backup."`
}

// Help is shown below the flags.
func (*backupCheckCmd) Help() string {
	return `Reads every block and verifies the signatures. It does not need a running cluster. Exits with 1 if the
backup is damaged or cannot be verified. --trust is required; with --trust none, the command detects only damage.

Example:
  prime backup check --trust plant-7/cluster.toml monday.backup`
}

// Run checks.
func (c *backupCheckCmd) Run(g *globals) error {
	b, err := manage.CheckBackup(g.ctx, c.File, c.Trust)
	if err != nil {
		return err
	}
	if c.JSON {
		return g.printJSON(struct {
			backupView
			Trusted bool `json:"trusted"` // it was checked against --trust
		}{viewOfBackup(b), b.Trusted})
	}
	_, err = fmt.Fprintf(g.out, "%s\n%s\n", b, backup.Verdict(b.Trusted))
	return err
}

// backupView is a backup as scripts see it.
type backupView struct {
	File    string    `json:"file"`
	Bytes   int64     `json:"bytes"`
	Name    string    `json:"name"` // of the cluster
	ID      string    `json:"cluster_id"`
	Epoch   uint32    `json:"epoch"`
	Ordinal uint64    `json:"ordinal"` // the last one that it has
	Time    time.Time `json:"time"`    // ordered time of that
	Digest  string    `json:"digest"`  // of the checkpoint
	Signers []int     `json:"signers"` // replicas
}

func viewOfBackup(b *manage.Backup) backupView {
	return backupView{File: b.File, Bytes: b.Bytes, Name: b.Cluster.Name, ID: hex.EncodeToString(b.Cluster.ID[:]),
		Epoch: b.Cluster.Epoch, Ordinal: b.Ordinal, Time: b.Time, Digest: hex.EncodeToString(b.Digest[:]),
		Signers: b.Signers}
}
