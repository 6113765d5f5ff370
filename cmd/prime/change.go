package main

import (
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/manage"
)

// changeCmd is prime change.
type changeCmd struct {
	Make   changeMakeCmd   `cmd:"" default:"withargs" help:"Reconfigure a running cluster. The word make is optional."`
	Sign   changeSignCmd   `cmd:"" help:"Add an operator's signature to a change file."`
	Submit changeSubmitCmd `cmd:"" help:"Submit a change file that enough operators have signed."`
	Log    changeLogCmd    `cmd:"" help:"Show the history of reconfigurations."`
}

// changeFlags is what every form of prime change needs.
type changeFlags struct {
	Dir string `required:"" placeholder:"DIR" help:"Directory with cluster.toml and operators.toml, or that cluster.toml."`
	askFlags
}

// askFlags is what every command needs that asks an operator before it signs.
type askFlags struct {
	Yes  bool `help:"Do not ask for confirmation."`
	JSON bool `name:"json" help:"Print the result as JSON."`
}

// changeMakeCmd is prime change make.
type changeMakeCmd struct {
	changeFlags
	Settings       []string      `arg:"" optional:"" name:"setting=value" help:"Settings of cluster.toml, for example limits.sessions=20000, clients=any or clients=none."`
	AddClient      []string      `sep:"none" placeholder:"KEY|FILE" help:"Authorize a client's public key, or a file with one key per line."`
	RemoveClient   []string      `sep:"none" placeholder:"KEY|FILE" help:"Revoke a key as client and reader. With --add-reader, it stays a reader."`
	AddReader      []string      `sep:"none" placeholder:"KEY|FILE" help:"Authorize a public key to read every update."`
	RemoveReader   []string      `sep:"none" placeholder:"KEY|FILE" help:"Revoke a key as reader and client. With --add-client, it stays a client."`
	AddReplica     []string      `sep:"none" placeholder:"FILE" help:"Add a replica, given its public key file from prime keygen."`
	ReplaceReplica []string      `sep:"none" placeholder:"FILE" help:"Replace the replica with the ID of this public key file."`
	RemoveReplica  []string      `placeholder:"rN" help:"Remove a replica. The highest-numbered replica takes over its ID."`
	AddOperator    []string      `sep:"none" placeholder:"KEY|FILE" help:"Authorize an operator's public key to sign later changes."`
	RemoveOperator []string      `sep:"none" placeholder:"KEY|FILE" help:"Revoke an operator's public key for later changes."`
	Quorum         int           `placeholder:"N" help:"Number of operator signatures that later changes require."`
	Absent         []string      `placeholder:"rN" help:"Proceed without the vote of this replica. It catches up automatically later."`
	OperatorKey    string        `placeholder:"FILE" help:"Your operator private key."`
	Out            string        `placeholder:"FILE" help:"Only write the signed change to a new file, for other operators."`
	Valid          time.Duration `help:"Maximum lifetime of the signed change. Default: 30m, or 72h with --out."`
	Timeout        time.Duration `default:"10m" help:"How long to wait for the next epoch. Collecting votes and diagnosing a failure take extra time."`
	DryRun         bool          `help:"Only show what would change."`
	Survivors      bool          `help:"Force a reconfiguration with the surviving replicas after permanent quorum loss."`
	From           string        `placeholder:"rN" help:"With --survivors: continue from this replica's state, even if too few others confirm it."`
	frontendFlags
}

// Help is shown below the flags.
func (*changeMakeCmd) Help() string {
	return `Queries the replicas, shows what would change, asks for confirmation, and signs the change. The replicas
then vote, the cluster commits the change, and the next epoch starts at the next checkpoint. Clients are served
throughout. Ctrl-C before the vote leaves the cluster unchanged. Once the vote has started, the change can
take effect until it expires.

Examples:
  prime change --dir demo --operator-key demo/operator.key limits.sessions=20000
  prime change --dir demo --operator-key demo/operator.key --replace-replica r2.public.toml
  prime change --dir demo --dry-run k=1 --add-replica r5.public.toml --add-replica r6.public.toml`
}

// Run changes the cluster.
func (c *changeMakeCmd) Run(g *globals) error {
	if c.Valid < 0 || c.Timeout <= 0 {
		return usageError(errors.New("--valid, --timeout: must be a positive duration, such as 30m"))
	}
	change, err := c.change()
	if err != nil {
		return err
	}
	var key ed25519.PrivateKey
	if !c.DryRun {
		if key, err = c.prepare(g, c.OperatorKey); err != nil {
			return err
		}
	}
	return c.reconfigure(g, change, key)
}

// reconfigure carries out a change together with the flags for frontends, and prints the result.
func (c *changeMakeCmd) reconfigure(g *globals, change manage.Change, key ed25519.PrivateKey) error {
	frontends := &frontendEdit{frontendFlags: c.frontendFlags, g: g, dir: filepath.Dir(clusterdir.File(c.Dir))}
	change.Adjust = frontends.adjust
	r, err := c.cluster(g, c.Timeout).Reconfigure(g.ctx, change, key)
	switch {
	case errors.Is(err, manage.ErrPending):
		frontends.saveNames(false)
	case errors.Is(err, manage.ErrMigration):
		frontends.saveNames(true)
		return errors.Join(c.print(g, r, nil), err)
	case err == nil && !c.DryRun:
		frontends.saveNames(r.Outcome != manage.OutcomeWritten)
	}
	if err != nil {
		return err
	}
	return c.print(g, r, r.Survivors)
}

// change reads the change from the command line.
func (c *changeMakeCmd) change() (manage.Change, error) {
	e := manage.Change{Quorum: c.Quorum, Out: c.Out, Valid: c.Valid, DryRun: c.DryRun, Survivors: c.Survivors}
	e.Settings = c.Settings
	var errs [11]error
	e.AddClients, errs[0] = publicKeys("--add-client", c.AddClient)
	e.RemoveClients, errs[1] = publicKeys("--remove-client", c.RemoveClient)
	e.Add, errs[2] = config.ReadMembers(c.AddReplica)
	e.Replace, errs[3] = config.ReadMembers(c.ReplaceReplica)
	e.Remove, errs[4] = replicaIDs("--remove-replica", c.RemoveReplica)
	e.AddReaders, errs[5] = publicKeys("--add-reader", c.AddReader)
	e.RemoveReaders, errs[6] = publicKeys("--remove-reader", c.RemoveReader)
	e.Absent, errs[7] = replicaIDs("--absent", c.Absent)
	e.AddOperators, errs[8] = operatorKeys("--add-operator", c.AddOperator)
	e.RemoveOperators, errs[9] = operatorKeys("--remove-operator", c.RemoveOperator)
	if c.From != "" {
		var ids []int
		if ids, errs[10] = replicaIDs("--from", []string{c.From}); len(ids) > 0 {
			e.From = ids[0]
		}
	}
	return e, errors.Join(errs[:]...)
}

// operatorKeys is publicKeys for operators.
func operatorKeys(flag string, words []string) (keys []ed25519.PublicKey, err error) {
	all, err := publicKeys(flag, words)
	for _, key := range all {
		keys = append(keys, key[:])
	}
	return keys, err
}

// publicKeys reads public keys: each word is one, or the name of a file that has one a line.
func publicKeys(flag string, words []string) (keys [][32]byte, err error) {
	for _, word := range words {
		if b, err := hex.DecodeString(word); err == nil && len(b) == 32 {
			keys = append(keys, [32]byte(b))
			continue
		}
		if _, err := os.Stat(word); err != nil {
			return nil, usageError(fmt.Errorf("%s: %q is neither a public key (64 hexadecimal digits) nor a file of public keys",
				flag, word))
		}
		listed, err := config.ReadClients(word)
		if err != nil {
			return nil, err
		}
		if len(listed) == 0 {
			return nil, usageError(fmt.Errorf("%s: %s lists no key", flag, word))
		}
		keys = append(keys, listed...)
	}
	return keys, nil
}

// replicaIDs reads the names of replicas: r3 or 3.
func replicaIDs(flag string, words []string) (ids []int, err error) {
	for _, word := range words {
		id, err := strconv.Atoi(strings.TrimPrefix(word, "r"))
		if err != nil || id < 1 {
			return nil, usageError(fmt.Errorf("%s: %q is not a replica name, such as r3", flag, word))
		}
		ids = append(ids, id)
	}
	return ids, nil
}
