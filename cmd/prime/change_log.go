package main

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/survey"
)

// changeLogCmd is prime change log.
type changeLogCmd struct {
	Dir  string `required:"" placeholder:"DIR" help:"Cluster or replica directory, or a copy of cluster.toml."`
	JSON bool   `name:"json" help:"Print the result as JSON."`
}

// Help is shown below the flags.
func (*changeLogCmd) Help() string {
	return `Lists the reconfiguration that started each epoch: its time, its signers and the settings that it changed.
Session key rotations are listed too. Given a replica directory, the command reads the history from disk, whether or
not the replica is running, and shows when that replica started each epoch. Otherwise it queries the replicas.

A replica that was rebuilt or added may lack earlier changes. If epochs are missing, the command lists the others, names
the missing ones, and exits with 1. For a replica directory, --json only reads that replica's record, and exits with 0.

Example:
  prime change log --dir /var/lib/prime/r1`
}

// loggedChange is a change as scripts see it.
type loggedChange struct {
	Epoch     uint32              `json:"epoch"`           // that it began
	Kind      string              `json:"kind"`            // change, renewal, survivors or reset
	Began     *time.Time          `json:"began,omitempty"` // at the replica whose folder it is; left out if nobody says it
	Until     *time.Time          `json:"until,omitempty"` // by when it was decided at the latest
	Operators []string            `json:"operators"`       // who signed it, by public key
	Replica   int                 `json:"replica,omitempty"`
	Ordinal   uint64              `json:"ordinal,omitempty"` // after which survivors went on
	Changed   []config.Difference `json:"changed"`
	Known     bool                `json:"known"` // false: what was before is not known here, and so not what it changed

	restored bool // it began this cluster with a backup
}

// Run shows the changes.
func (c *changeLogCmd) Run(g *globals) error {
	chain, current, err := c.chain(g)
	if err != nil {
		return err
	}
	all := make([]loggedChange, len(chain))
	for i, d := range chain {
		all[i] = logged(d)
		if at := reconfig.Began(c.Dir, d); !at.IsZero() {
			all[i].Began = &at
		}
		var operators *reconfig.Operators
		was, known := config.Cluster{}, i > 0 && chain[i-1].Change.Epoch+1 == d.Change.Epoch
		if known {
			was, operators = chain[i-1].Change.Next, &chain[i-1].Change.Operators
		} else {
			was, known = c.former(d.Change.Before)
		}
		if all[i].Known = known; known {
			was.BegunBy, was.RotatedFrom = d.Change.Next.BegunBy, d.Change.Next.RotatedFrom // derived from the rest
			was.FormerF, was.RulesSince = d.Change.Next.FormerF, d.Change.Next.RulesSince
			all[i].Changed = append(all[i].Changed, was.Differences(d.Change.Next)...)
			all[i].Changed = append(all[i].Changed, clusterdir.OperatorDifferences(operators, &d.Change.Operators)...)
		}
	}
	incomplete := checkEpochs(all, current)
	if c.JSON && incomplete != nil && exists(c.Dir, config.NodeFile) { // an added replica lacks the earlier changes
		fmt.Fprintln(g.err, "prime:", incomplete)
		incomplete = nil
	}
	if c.JSON {
		return cmp.Or(g.printJSON(all), incomplete)
	}
	if len(all) == 0 && incomplete == nil {
		fmt.Fprintln(g.out, "no reconfigurations are recorded")
	}
	for _, l := range all {
		fmt.Fprintln(g.out, l.title())
		for _, d := range l.Changed {
			if d.Setting != "epoch" { // the title has it
				fmt.Fprintln(g.out, " ", d)
			}
		}
		if !l.Known {
			fmt.Fprintln(g.out, "  the previous configuration is not available, so the differences cannot be shown")
		}
	}
	return incomplete
}

// checkEpochs returns an error that names the epochs up to the current one whose changes are not in the log.
func checkEpochs(log []loggedChange, current uint32) error {
	var missing []string
	next := uint32(2)
	if len(log) > 0 && log[0].restored { // the earlier epochs are those of the backup's cluster
		next = log[0].Epoch
	}
	for _, l := range append(slices.Clip(log), loggedChange{Epoch: current + 1}) {
		if l.Epoch == next+1 {
			missing = append(missing, fmt.Sprint("epoch ", next))
		} else if l.Epoch > next {
			missing = append(missing, fmt.Sprintf("epochs %d to %d", next, l.Epoch-1))
		}
		next = l.Epoch + 1
	}
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("the log is incomplete: the changes of %s are missing, as after a replica was rebuilt or added; "+
		"run the command in the directory of an older replica, if one is left", strings.Join(missing, ", "))
}

// chain returns the changes that are known, the oldest first, and the current epoch.
func (c *changeLogCmd) chain(g *globals) ([]*reconfig.Document, uint32, error) {
	if exists(c.Dir, config.NodeFile) {
		known, err := reconfig.OpenChain(c.Dir)
		if err != nil {
			return nil, 0, err
		}
		own, err := config.LoadCluster(clusterdir.File(c.Dir))
		return known.After(0), own.Epoch, err
	}
	known, operators, err := clusterdir.Load(clusterdir.File(c.Dir))
	if err != nil {
		return nil, 0, err
	}
	ctx := addressbook.With(g.ctx, addressbook.Load(clusterdir.File(c.Dir)))
	running, err := survey.Find(ctx, known, operators)
	if err != nil {
		return nil, 0, err
	}
	chain, err := running.History(ctx)
	return chain, running.Epoch, err
}

// former finds the configuration with this digest beside the running one, where prime change leaves it.
func (c *changeLogCmd) former(digest [32]byte) (config.Cluster, bool) {
	files, _ := filepath.Glob(clusterdir.File(c.Dir) + "*")
	files = append(files, reconfig.Former(c.Dir))
	for _, file := range files {
		if was, err := config.LoadCluster(file); err == nil && was.Digest() == digest {
			return was, true
		}
	}
	return config.Cluster{}, false
}

// logged is a change but for what it made different.
func logged(d *reconfig.Document) loggedChange {
	c := &d.Change
	l := loggedChange{Epoch: c.Epoch, Kind: "change", Operators: []string{}, Changed: []config.Difference{}}
	for _, key := range d.Signers() {
		l.Operators = append(l.Operators, hex.EncodeToString(key))
	}
	if c.Until.Before(reconfig.Forever) {
		l.Until = &c.Until
	}
	switch {
	case c.Renewal != nil:
		l.Kind, l.Replica = "renewal", c.Renewal.Replica
	case c.Survivors != nil:
		l.Kind, l.Ordinal, l.restored = "survivors", c.Survivors.Ordinal, d.Restored() != nil
	case c.Reset != nil:
		l.Kind = "reset"
	}
	return l
}

// title says in a line when the change came, and who wanted it.
func (l *loggedChange) title() string {
	text := fmt.Sprintf("epoch %d", l.Epoch)
	switch {
	case l.Began != nil:
		text += ", since " + l.Began.Local().Format(time.DateTime)
	case l.Until != nil:
		text += ", committed before " + l.Until.Local().Format(time.DateTime)
	}
	switch {
	case l.restored:
		text += fmt.Sprintf(": restored from a backup of ordinal %d", l.Ordinal)
	case l.Kind == "renewal":
		text += fmt.Sprintf(": r%d rotated its session key", l.Replica)
	case l.Kind == "survivors":
		text += fmt.Sprintf(": forced reconfiguration after ordinal %d", l.Ordinal)
	case l.Kind == "reset":
		text += ": the cluster was reset and its state discarded"
	}
	if len(l.Operators) == 0 {
		return text
	}
	who := make([]string, len(l.Operators))
	for i, key := range l.Operators {
		who[i] = key[:16]
	}
	return text + ", signed by " + strings.Join(who, ", ")
}
