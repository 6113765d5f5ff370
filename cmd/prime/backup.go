package main

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/ops/backup"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/rpc/reader"
	"github.com/primebft/prime/internal/state/transfer"
)

// backupCmd is prime backup.
type backupCmd struct {
	Take  backupTakeCmd  `cmd:"" default:"withargs" help:"Back up the state of a running cluster to a file. The word take is optional."`
	Check backupCheckCmd `cmd:"" help:"Verify a backup and show when it was taken."`
}

// backupTakeCmd is prime backup take.
type backupTakeCmd struct {
	Dir     string        `required:"" placeholder:"DIR" help:"Cluster directory, or a copy of cluster.toml."`
	Key     string        `placeholder:"FILE" help:"Private key of a reader. Not needed if any key may read."`
	Newest  bool          `help:"Use the newest existing checkpoint instead of waiting. Later updates are not included."`
	Timeout time.Duration `default:"3h" help:"Time limit for the whole backup."`
	JSON    bool          `name:"json" help:"Print the result as JSON."`
	File    string        `arg:"" help:"File to create. It must not exist."`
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
  prime backup --dir plant-7 --key reader.key monday.backup
  prime backup take --dir plant-7/cluster.toml --key reader.key --newest monday.backup`
}

// Run takes the backup.
func (c *backupTakeCmd) Run(g *globals) error {
	if c.Timeout <= 0 {
		return usageError(errors.New("--timeout: must be a positive duration, such as 30m"))
	}
	o, err := c.options(g)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(g.ctx, c.Timeout)
	defer cancel()
	p := &backupProgress{out: g.err, limits: o.Cluster.Limits, fresh: o.Fresh,
		requests: feature.RequestedCheckpoints.In(o.Cluster.Rules)}
	o.Progress = p.note
	stop := p.begin()
	err = backup.Take(ctx, c.File, o)
	stop()
	switch {
	case err == nil:
	case errors.Is(err, fs.ErrExist):
		return usageError(fmt.Errorf("%s already exists and was not modified; choose another name", c.File))
	case errors.Is(err, reader.ErrNoCheckpoint) && c.Newest:
		return fmt.Errorf("%w; omit --newest to wait for the first checkpoint", err)
	case errors.Is(err, reader.ErrNoCheckpoint):
		return errors.New("the cluster has ordered nothing yet, so there is nothing to back up")
	case g.ctx.Err() != nil:
		return errors.New("interrupted: no backup was written")
	case ctx.Err() != nil:
		return fmt.Errorf("no backup was written within %s: %s", c.Timeout, p.text())
	default:
		return err
	}
	f, err := backup.Open(c.File)
	if err != nil {
		return err
	}
	defer f.Close()
	v := viewOfBackup(c.File, f)
	if c.JSON {
		return g.printJSON(struct {
			backupView
			Fresh bool `json:"fresh"` // it has all that was ordered when the command began
		}{v, o.Fresh})
	}
	last := "the backup includes everything that was ordered before this command started"
	if !o.Fresh {
		last = fmt.Sprintf("the backup does not include updates ordered in the last %s",
			time.Since(f.Time).Round(time.Second))
		if f.Time.After(time.Now()) {
			last = "the backup does not include later updates; its age is unknown, because the cluster's agreed time is ahead " +
				"of the local clock"
		}
	}
	return v.print(g.out, last)
}

// options finds out what runs, and whether the key may read it.
func (c *backupTakeCmd) options(g *globals) (o backup.Options, err error) {
	file := changeFlags{Dir: c.Dir}.clusterFile()
	known, err := config.LoadCluster(file)
	if err != nil {
		return o, err
	}
	operators, err := readOperatorsOf(file)
	if err != nil {
		return o, err
	}
	var key ed25519.PrivateKey
	if c.Key != "" {
		key, err = config.ReadKey(c.Key)
	} else {
		_, key, err = ed25519.GenerateKey(nil)
	}
	if err != nil {
		return o, err
	}
	running, err := find(g.ctx, known, operators)
	if err != nil {
		if running != nil {
			running.print(g.err)
		}
		return o, err
	}
	switch public := [32]byte(key.Public().(ed25519.PublicKey)); {
	case running.AdmitsReader(public):
	case c.Key == "":
		return o, usageError(errors.New(
			"--key: the private key of a reader is required; authorize a reader with prime change --add-reader"))
	default:
		return o, usageError(fmt.Errorf("--key: %x may not read this cluster; authorize it with prime change --add-reader",
			public))
	}
	return backup.Options{Cluster: running.Cluster, Since: known.Epoch, Key: key, Fresh: !c.Newest, Log: g.log}, nil
}

// progressEvery is how often people are told how far a backup is, and waitingEvery how often that it still waits.
const (
	progressEvery = 2 * time.Second
	waitingEvery  = 5 * time.Minute
)

// backupProgress tells people how far a backup is.
type backupProgress struct {
	out    io.Writer
	limits config.Limits
	fresh  bool
	// requests says that the cluster takes checkpoints on request.
	requests bool

	mu sync.Mutex
	at transfer.Progress
}

func (p *backupProgress) note(at transfer.Progress) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if at.Blocks > 0 {
		p.at = at
	}
}

// text is what the backup waits for.
func (p *backupProgress) text() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch at := &p.at; {
	case at.Blocks > 0 && at.Done == at.Blocks:
		return fmt.Sprintf("checkpoint of ordinal %d: downloaded; writing and verifying it", at.Ordinal)
	case at.Blocks > 0:
		return fmt.Sprintf("checkpoint of ordinal %d: %d of %d blocks, %s at %s/s", at.Ordinal, at.Done, at.Blocks,
			bytesText(int(at.Bytes)), bytesText(int(at.PerS)))
	case p.fresh && p.requests:
		return "waiting for the replicas to write a checkpoint that includes all updates so far"
	case p.fresh:
		return fmt.Sprintf("waiting for a checkpoint that includes all updates so far: "+
			"the cluster takes one every %d ordinals, or within an hour; use --newest for the latest existing checkpoint; "+
			"after prime change rules=%d, backups do not wait", p.limits.CheckpointOrdinals,
			feature.RequestedCheckpoints.Since())
	}
	return "waiting for f+1 replicas to report their newest checkpoint"
}

// begin tells what is new from time to time, until stop is called.
func (p *backupProgress) begin() (stop func()) {
	end := make(chan struct{})
	var telling sync.WaitGroup
	telling.Go(func() {
		tick := time.NewTicker(progressEvery)
		defer tick.Stop()
		for last, said := "", (time.Time{}); ; {
			select {
			case <-end:
				return
			case now := <-tick.C:
				if text := p.text(); text != last || now.Sub(said) >= waitingEvery {
					last, said = text, now
					fmt.Fprintln(p.out, text)
				}
			}
		}
	})
	return func() {
		close(end)
		telling.Wait()
	}
}

// trustFlag is how somebody says which cluster a backup has to be of.
type trustFlag struct {
	Trust string `placeholder:"FILE" help:"A trusted cluster.toml, or its directory. The backup must come from that cluster."`
}

// open opens a backup and checks all of it.
func (c trustFlag) open(ctx context.Context, file string) (*backup.File, error) {
	f, err := backup.Open(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, usageError(fmt.Errorf("%s does not exist; specify a file created by prime backup", file))
	}
	if err != nil {
		return nil, err
	}
	if err = c.trusts(f); err == nil {
		err = f.Check(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func (c trustFlag) trusts(f *backup.File) error {
	if c.Trust == "" {
		return nil
	}
	file := changeFlags{Dir: c.Trust}.clusterFile()
	trusted, err := config.LoadCluster(file)
	if err != nil {
		return err
	}
	operators, err := readOperatorsOf(file)
	if err != nil {
		return err
	}
	return f.Trust(trusted, operators)
}

// verdict is what a check has shown, for people.
func (c trustFlag) verdict() string {
	if c.Trust == "" {
		return "all blocks match the signatures, but the signers' keys come from the backup itself; " +
			"use --trust to verify them"
	}
	return "all blocks match the signatures of replicas of the trusted cluster"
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
backup is damaged or cannot be verified. Without --trust, it detects damage, but not a backup that an attacker took
from another cluster.

Example:
  prime backup check --trust plant-7/cluster.toml monday.backup`
}

// Run checks.
func (c *backupCheckCmd) Run(g *globals) error {
	f, err := c.open(g.ctx, c.File)
	if err != nil {
		return err
	}
	defer f.Close()
	v := viewOfBackup(c.File, f)
	if c.JSON {
		return g.printJSON(struct {
			backupView
			Trusted bool `json:"trusted"` // it was checked against --trust
		}{v, c.Trust != ""})
	}
	return v.print(g.out, c.verdict())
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

func viewOfBackup(file string, f *backup.File) backupView {
	digest := f.Manifest.Digest()
	return backupView{File: file, Bytes: f.Size(), Name: f.Cluster.Name, ID: hex.EncodeToString(f.Cluster.ID[:]),
		Epoch: f.Cluster.Epoch, Ordinal: f.Manifest.Ordinal, Time: f.Time, Digest: hex.EncodeToString(digest[:]),
		Signers: slices.Sorted(slices.Values(f.Signers))}
}

// print shows it to people, and a last line.
func (v backupView) print(out io.Writer, last string) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "backup\t%s, %s\n", v.File, bytesText(int(v.Bytes)))
	fmt.Fprintf(w, "cluster\t%s (%.16s), epoch %d\n", printable(v.Name), v.ID, v.Epoch)
	fmt.Fprintf(w, "as of\t%s, ordinal %d\n", momentText(v.Time), v.Ordinal)
	fmt.Fprintf(w, "signed by\t%s\n%s\n", strings.Join(names(v.Signers), " "), last)
	return w.Flush()
}

// momentText is a time with its zone: a backup is read elsewhere than it was taken.
func momentText(t time.Time) string { return t.Local().Format(time.DateTime + " MST") }
