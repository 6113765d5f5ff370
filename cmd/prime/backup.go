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
	"github.com/primebft/prime/internal/rpc/reader"
	"github.com/primebft/prime/internal/state/transfer"
)

// backupCmd is prime backup.
type backupCmd struct {
	Take  backupTakeCmd  `cmd:"" default:"withargs" help:"Write the state of a running cluster to a file. The word take can be left out."`
	Check backupCheckCmd `cmd:"" help:"Check a backup, and say from when it is."`
}

// backupTakeCmd is prime backup take.
type backupTakeCmd struct {
	Dir     string        `required:"" help:"A cluster's folder, or a copy of cluster.toml."`
	Key     string        `placeholder:"FILE" help:"Your private key as a reader. Not needed where anybody may read."`
	Newest  bool          `help:"Take the newest checkpoint that there is, without waiting. It lacks what was ordered since."`
	Timeout time.Duration `default:"3h" help:"How long everything may take."`
	JSON    bool          `name:"json" help:"Print the result as JSON."`
	File    string        `arg:"" help:"The file to make. It must not exist."`
}

// Help is shown below the flags.
func (*backupTakeCmd) Help() string {
	return `Any machine can do this that reaches the replicas' ports for clients. The file has a checkpoint,
cluster.toml, and the signatures of f+1 replicas or more. It has no private keys, but all that the application knows.
It is whole or not there. Meanwhile its disk needs twice its size.

The backup has every update for which anybody had a result when the command began. So it waits for the cluster's next
checkpoint, unless nothing was ordered since the last. That comes after limits.checkpoint_ordinals ordinals, or in a
quiet cluster within an hour. --newest does not wait.

Example:
  prime backup --dir plant-7 --key reader.key monday.backup
  prime backup take --dir plant-7/cluster.toml --key reader.key --newest monday.backup`
}

// Run takes the backup.
func (c *backupTakeCmd) Run(g *globals) error {
	if c.Timeout <= 0 {
		return usageError(errors.New("--timeout: give a time above 0, such as 30m"))
	}
	o, err := c.options(g)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(g.ctx, c.Timeout)
	defer cancel()
	p := &backupProgress{out: g.err, limits: o.Cluster.Limits, fresh: o.Fresh}
	o.Progress = p.note
	stop := p.begin()
	err = backup.Take(ctx, c.File, o)
	stop()
	switch {
	case err == nil:
	case errors.Is(err, fs.ErrExist):
		return usageError(fmt.Errorf("%s exists already, and was not touched: choose another name", c.File))
	case errors.Is(err, reader.ErrNoCheckpoint) && c.Newest:
		return fmt.Errorf("%w: leave out --newest, to wait for the first", err)
	case errors.Is(err, reader.ErrNoCheckpoint):
		return errors.New("the cluster has ordered nothing yet, so there is nothing to back up")
	case g.ctx.Err() != nil:
		return errors.New("stopped: no backup was written")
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
	last := "it has everything that was ordered before this command began"
	if !o.Fresh {
		last = fmt.Sprintf("it lacks what was ordered in the %s since", time.Since(f.Time).Round(time.Second))
		if f.Time.After(time.Now()) {
			last = "it lacks what was ordered since; its age is unknown, because ordered time is ahead of this clock"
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
		return o, usageError(errors.New("--key: give the private key of a reader; prime change --add-reader admits one"))
	default:
		return o, usageError(fmt.Errorf("--key: %x may not read this cluster: admit it with prime change --add-reader",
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
		return fmt.Sprintf("checkpoint of ordinal %d: it is here, and is being written and checked", at.Ordinal)
	case at.Blocks > 0:
		return fmt.Sprintf("checkpoint of ordinal %d: %d of %d blocks, %s at %s/s", at.Ordinal, at.Done, at.Blocks,
			bytesText(int(at.Bytes)), bytesText(int(at.PerS)))
	case p.fresh:
		return fmt.Sprintf("waiting for a checkpoint that has everything up to now: the cluster makes one every %d "+
			"ordinals, or within an hour; --newest takes the last one", p.limits.CheckpointOrdinals)
	}
	return "waiting for f+1 replicas to name their newest checkpoint"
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
	Trust string `placeholder:"FILE" help:"A cluster.toml that you trust, or its folder: the backup has to be of that cluster."`
}

// open opens a backup and checks all of it.
func (c trustFlag) open(ctx context.Context, file string) (*backup.File, error) {
	f, err := backup.Open(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, usageError(fmt.Errorf("%s does not exist: give the file that prime backup wrote", file))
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
		return "all blocks are as they were signed, by keys that only the file vouches for: --trust shows whose they are"
	}
	return "all blocks are as they were signed, by replicas of the cluster that you trust"
}

// backupCheckCmd is prime backup check.
type backupCheckCmd struct {
	trustFlag
	JSON bool   `name:"json" help:"Print the result as JSON."`
	File string `arg:"" help:"The file that prime backup wrote."`
}

// Help is shown below the flags.
func (*backupCheckCmd) Help() string {
	return `Reads every block and checks the signatures. It needs no cluster that runs, and exits 1 if the backup is
damaged or not proven. Without --trust it finds damage, but not a backup that somebody has made of a cluster of his own.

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
