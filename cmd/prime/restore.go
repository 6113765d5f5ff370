package main

import (
	"crypto"
	"fmt"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/manage"
)

// restoreCmd is prime restore.
type restoreCmd struct {
	Dir         string `required:"" placeholder:"DIR" help:"Directory of a new cluster that has never run, or of a replica that has never voted."`
	OperatorKey string `placeholder:"FILE" help:"Your operator private key for the new cluster."`
	Signed      string `placeholder:"FILE" help:"Authorization file for other operators and machines. --operator-key adds your signature."`
	OwnSettings bool   `help:"Keep the new cluster's clients, readers and limits instead of the backup's."`
	trustFlag
	TrustEarlier  string `placeholder:"FILE" help:"An older cluster.toml, to verify a backup signed with retired keys."`
	KeepRevisions bool   `help:"For prime-etcd: keep the revisions and history. Watchers can then miss writes."`

	ApplicationVersion int `placeholder:"N" help:"Raise the backup's application version."`
	askFlags
	File string `arg:"" optional:"" help:"File created by prime backup. If omitted, the replica fetches the state from one that was given the file."`
}

// Help is shown below the flags.
func (*restoreCmd) Help() string {
	return `Create the new cluster as usual, with any number of replicas, but do not start it. It takes the state,
clients, readers and limits from the backup, and continues with the next epoch and the next ordinal. It keeps its own
clients and readers, and those of its access settings that are stricter. It has a new cluster ID and new keys, so it
cannot be confused with the cluster that was backed up. Give clients the cluster.toml that this command writes. For
prime-etcd, see docs/etcd/operate.md.

--trust is required with --operator-key.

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
	var keys []crypto.Signer
	if c.OperatorKey != "" {
		key, err := config.ReadKey(c.OperatorKey)
		if err != nil {
			return err
		}
		keys = append(keys, key)
	}
	cluster := manage.Cluster{Dir: c.Dir,
		Progress: func(p manage.Progress) {
			if p.Step == manage.StepWarning {
				p.Text = "warning: " + p.Text
			}
			fmt.Fprintln(g.err, p.Text)
		},
		Confirm: func(question string, plan manage.Plan) error {
			if err := c.mayAsk(g); err != nil {
				return err
			}
			fmt.Fprintln(g.err, plan.Text)
			return c.confirm(g, question)
		}}
	r, err := cluster.Restore(g.ctx, c.File, manage.RestoreOptions{Trust: c.Trust, TrustEarlier: c.TrustEarlier,
		Signed: c.Signed, OwnSettings: c.OwnSettings, KeepRevisions: c.KeepRevisions,
		ApplicationVersion: c.ApplicationVersion}, keys...)
	if err != nil {
		return err
	}
	if !c.JSON {
		printSummary(g, r.Summary, r.Left)
		return nil
	}
	return g.printJSON(restoreView{Outcome: string(r.Outcome), Epoch: r.Next.Epoch,
		Digest: fmt.Sprintf("%x", r.Next.Digest()), Differences: r.Differences,
		Restored: &reconfig.Restored{Time: r.Time, Ordinal: r.Ordinal, Epoch: r.SourceEpoch,
			Cluster: fmt.Sprintf("%x", r.SourceID)},
		Replicas: append([]int{}, r.Replicas...), Left: r.Left, Frontends: r.Frontends})
}
